// The JavaScript SDK with its default addressing: s3_client.cjs ENDPOINT put|get|link KEY FILE
const dns = require("node:dns");
const fs = require("node:fs");

// Not every system's resolver knows the names below localhost.
const lookup = dns.lookup;
dns.lookup = (name, ...rest) => lookup(name.endsWith("localhost") ? "127.0.0.1" : name, ...rest);

const { S3Client, GetObjectCommand, PutObjectCommand } = require("@aws-sdk/client-s3");
const { getSignedUrl } = require("@aws-sdk/s3-request-presigner");

async function main(endpoint, action, key, file) {
  const s3 = new S3Client({ endpoint, region: process.env.AWS_DEFAULT_REGION });
  const object = { Bucket: "bucket", Key: key };
  if (action === "put") {
    await s3.send(new PutObjectCommand({ ...object, Body: fs.readFileSync(file) }));
  } else if (action === "get") {
    const response = await s3.send(new GetObjectCommand(object));
    fs.writeFileSync(file, await response.Body.transformToByteArray());
  } else {
    const link = await getSignedUrl(s3, new GetObjectCommand(object));
    if (new URL(link).hostname !== "bucket.localhost") throw new Error("the bucket is not in the host name");
    fs.writeFileSync(file, Buffer.from(await (await fetch(link)).arrayBuffer()));
  }
}

main(...process.argv.slice(2));
