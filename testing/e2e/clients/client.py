"""python-etcd3 on gRPC's C core, or urllib on the JSON gateway if NAME ends in "json".

README.md describes the arguments and the output.
"""

import base64
import json
import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from http.client import HTTPException
from threading import Thread
from typing import NamedTuple
from urllib.request import ProxyHandler, build_opener

TTL_SECONDS = 10


class Client(NamedTuple):
    """A client that holds its lock."""

    put: Callable[[str], object]
    renew_lock: Callable[[], object]
    errors: tuple[type[Exception], ...]


def grpc_client(name: str, endpoints: str, ca_file: str | None = None) -> Client:
    import etcd3
    import grpc

    # The library joins the host and the port, and gRPC takes a list of addresses.
    host, port = f"ipv4:{endpoints}".rsplit(":", 1)
    options = [("grpc.ssl_target_name_override", "localhost")] if ca_file else []
    client = etcd3.client(host, port, ca_cert=ca_file, grpc_options=options)
    lock = client.lock(name, ttl=TTL_SECONDS)
    lock.acquire()
    errors = (etcd3.Etcd3Exception, grpc.RpcError)
    return Client(lambda key: client.put(key, ""), lock.refresh, errors)


def json_client(name: str, endpoint: str) -> Client:
    opener = build_opener(ProxyHandler({}))

    def post(path: str, **fields: object) -> dict[str, object]:
        body = json.dumps(fields).encode()
        with opener.open(f"http://{endpoint}/v3/{path}", body) as response:
            return dict(json.load(response))

    def encode(text: str) -> str:
        return base64.b64encode(text.encode()).decode()

    lease = post("lease/grant", TTL=TTL_SECONDS)["ID"]
    post("lock/lock", name=encode(f"/locks/{name}"), lease=lease)
    return Client(
        lambda key: post("kv/put", key=encode(key)),
        lambda: post("lease/keepalive", ID=lease),
        (OSError, HTTPException),
    )


def report(line: str) -> None:
    """Prints with one system call, so that the lines of threads do not mix."""
    os.write(sys.stdout.fileno(), f"{' '.join(line.split())}\n".encode())


def put(client: Client, key: str) -> None:
    try:
        client.put(key)
    except client.errors as error:
        report(f"{key} {error!r}")
    else:
        report(f"{key} ok")


def keep_lock(client: Client) -> None:
    while True:
        time.sleep(1)
        with suppress(*client.errors):
            client.renew_lock()


def main(name: str, *arguments: str) -> None:
    is_json = name.endswith("json")
    client = json_client(name, *arguments) if is_json else grpc_client(name, *arguments)
    Thread(target=keep_lock, args=(client,), daemon=True).start()
    report("locked")
    for line in sys.stdin:
        Thread(target=put, args=(client, line.strip()), daemon=True).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
