"""An origin for the proxy and for S3: origin.py PORT_FILE

/bucket/BEHAVIOUR/SIZE/NAME has the first SIZE bytes of content(). A `silent` one is never answered,
a `slow` one arrives in small pieces, and a `private` one may not be cached. Nor may a `verbose` one,
which has long headers. An `eager` one is limited only by the link, and may be `eager-private`.
After TURN_BYTES, an `eager-cut-private` one ends, and an `eager-then-slow-private` one slows down.
"""
import asyncio
import contextlib
import os
import re
import socket
import sys

from clients import content

TURN_BYTES = 8 << 20


async def respond(head, reader, writer):
    method, target = head.split()[:2]
    behaviour, size = target.split("/")[2], int(target.split("/")[3])
    if not behaviour.startswith("eager"):
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
    if behaviour == "silent":
        await reader.read()
        raise EOFError
    if behaviour == "trailers":
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n" + b"a:b\r\n" * size)
        await reader.read()
        raise EOFError
    part = re.search(r"(?i)\nrange: bytes=(\d+)-(\d*)", head)
    first, end = (int(part[1]), min(int(part[2] or size) + 1, size)) if part else (0, size)
    fields = [f"HTTP/1.1 {206 if part else 200} OK", f"Content-Length: {end - first}", 'ETag: "1"',
              "Accept-Ranges: bytes",
              f"Cache-Control: {'no-store' if behaviour.endswith(('private', 'verbose')) else 'max-age=3600'}"]
    fields += [f"Content-Range: bytes {first}-{end - 1}/{size}"] if part else []
    fields += ["Content-Security-Policy: " + "x" * 100] * 200 if behaviour == "verbose" else []
    writer.write("\r\n".join([*fields, "", ""]).encode())
    step = 4096 if behaviour == "slow" else 65536
    for at in range(first, end if method == "GET" else first, step):
        if at >= TURN_BYTES and "-cut-" in behaviour:
            raise EOFError
        if at >= TURN_BYTES and "-then-slow-" in behaviour:
            await asyncio.sleep(0.2)
        writer.write(content(min(at + step, end))[at:])
        await writer.drain()
        await asyncio.sleep(0.2 if behaviour == "slow" else 0)


async def serve(reader, writer):
    with contextlib.suppress(OSError, EOFError):
        while True:
            await respond((await reader.readuntil(b"\r\n\r\n")).decode(), reader, writer)
    writer.close()


async def main(port_file):
    server = await asyncio.start_server(serve, "127.0.0.1", 0, backlog=4096)
    with open(port_file + ".new", "w") as file:
        print("http", f"127.0.0.1:{server.sockets[0].getsockname()[1]}", file=file)
    os.rename(port_file + ".new", port_file)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
