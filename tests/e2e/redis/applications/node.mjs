// Keyv, and Express with connect-redis and rate-limit-redis. The argument is the server's port.
import {deepStrictEqual as expect} from "node:assert";
import {once} from "node:events";
import KeyvRedis from "@keyv/redis";
import {RedisStore as SessionStore} from "connect-redis";
import express from "express";
import {rateLimit} from "express-rate-limit";
import session from "express-session";
import Keyv from "keyv";
import {RedisStore as LimitStore} from "rate-limit-redis";
import {createClient} from "redis";

const url = `redis://127.0.0.1:${process.argv[2]}`;
const client = await createClient({url}).connect();

const keyv = new Keyv(new KeyvRedis(url));
keyv.on("error", console.error);
await keyv.set("page", {title: "home"}, 900000);
await keyv.setMany([{key: "a", value: 1}, {key: "b", value: [2]}]);
expect(await keyv.getMany(["page", "a", "b", "c"]), [{title: "home"}, 1, [2], undefined]);
expect([await keyv.delete("a"), await keyv.has("a"), await client.dbSize()], [true, false, 2]);
await keyv.clear();
expect(await client.dbSize(), 0);
await keyv.disconnect();

const sessions = new SessionStore({client});
const limits = new LimitStore({sendCommand: (...words) => client.sendCommand(words)});
const server = express()
    .use(rateLimit({store: limits, limit: 3, windowMs: 900000, message: "limited"}))
    .use(session({store: sessions, secret: "test", resave: false, saveUninitialized: false}))
    .get("/", (request, response) => response.json(request.session.visits = (request.session.visits ?? 0) + 1))
    .listen(0, "127.0.0.1");
await once(server, "listening");
let cookie = "";
async function visit() {
    const response = await fetch(`http://127.0.0.1:${server.address().port}/`, {headers: {cookie}});
    cookie = response.headers.get("set-cookie")?.split(";")[0] ?? cookie;
    return response.text();
}
for (const wanted of ["1", "2", "3", "limited"]) expect(await visit(), wanted);
expect(await sessions.length(), 1);
await sessions.clear();
await limits.resetKey("127.0.0.1");
expect(await visit(), "1");
server.close();
await client.quit();
console.log("passed");
