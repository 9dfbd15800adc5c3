"""Pushes the images of the example application to the registry on this host. Takes `USER:PASSWORD`.

`shop:N` serves "N GREETING PASSWORD", and with the argument `migrate` adds N to the database. In `shop:broken-N` the
server fails, and in `shop:bad-migration` the job does. `postgres:17` stands in for a database: it serves the
migrations that it has stored. `bare:1` has only BusyBox, without a shell. `keeper:1` has a `VOLUME`.
"""
import base64
import gzip
import hashlib
import io
import json
import platform
import sys
import tarfile
import urllib.request

TYPE = "application/vnd.docker."
DATA = "var/lib/postgresql/data"
PROGRAMS = ["sh", "httpd", "sleep", "cat", "wget", "mkdir", "ls", "true", "rm", "tar"]
LAST_VERSION = 40
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())

WAIT = "trap 'echo stopping; exit' TERM; while :; do sleep 9 & wait; done"
SERVE = """{defect}; echo "version {version} starts"; mkdir -p /www
echo "{version} $GREETING $(cat /run/secrets/password)" >/www/index.html
cat /etc/greeting >>/www/index.html 2>/dev/null
httpd -p 80 -h /www; """ + WAIT
MIGRATE = "{defect}; echo migrating to {version}; wget -qO- 'http://db:5432/cgi-bin/migrate?{version}'"
DATABASE = {
    "bin/database": f"httpd -p 5432 -h /www; {WAIT}",
    "bin/pg_isready": "wget -qO- http://127.0.0.1:5432/",
    "www/cgi-bin/index.cgi": f"echo; cat /{DATA}/migrations",
    "www/cgi-bin/migrate": f"echo $QUERY_STRING >>/{DATA}/migrations; echo; echo done",
}


def send(method: str, url: str, data: bytes, kind: str = "application/octet-stream") -> str:
    """Returns the location in the response."""
    headers = {"Content-Type": kind, "Authorization": "Basic " + base64.b64encode(sys.argv[1].encode()).decode()}
    request = urllib.request.Request(url, data, headers, method=method)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        return str(response.headers["Location"])


def digest(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()


def push_blob(repository: str, kind: str, data: bytes) -> dict[str, object]:
    location = send("POST", f"http://127.0.0.1:5000/v2/{repository}/blobs/uploads/", b"")
    send("PUT", f"{location}&digest={digest(data)}", data)
    return {"mediaType": TYPE + kind, "digest": digest(data), "size": len(data)}


def add(tar: tarfile.TarFile, name: str, text: str | None, owner: int = 0) -> None:
    """Adds a file, or without text a directory."""
    entry = tarfile.TarInfo(name)
    entry.mode, entry.uid, entry.gid = 0o755, owner, owner
    if text is None:
        entry.type = tarfile.DIRTYPE
    else:
        entry.size = len(text)
    tar.addfile(entry, io.BytesIO((text or "").encode()))


def layer(programs: list[str], is_database: bool = False) -> bytes:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as tar:
        tar.add("/bin/busybox", "bin/busybox")
        for name in programs:
            link = tarfile.TarInfo("bin/" + name)
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            tar.addfile(link)

        if is_database:
            add(tar, DATA, None, owner=999)
            add(tar, f"{DATA}/migrations", "0\n", owner=999)
            for name, script in DATABASE.items():
                add(tar, name, f"#!/bin/sh\n{script}\n")
    return archive.getvalue()


def push(repository: str, files: bytes, configs: dict[str, dict[str, object]]) -> None:
    layers = [push_blob(repository, "image.rootfs.diff.tar.gzip", gzip.compress(files, 1))]
    kind = TYPE + "distribution.manifest.v2+json"

    for tag, config in configs.items():
        rootfs = {"type": "layers", "diff_ids": [digest(files)]}
        image = {"os": "linux", "architecture": ARCHITECTURE, "config": config, "rootfs": rootfs}
        blob = push_blob(repository, "container.image.v1+json", json.dumps(image).encode())
        manifest = {"schemaVersion": 2, "mediaType": kind, "config": blob, "layers": layers}
        send("PUT", f"http://127.0.0.1:5000/v2/{repository}/manifests/{tag}", json.dumps(manifest).encode(), kind)


def shop(version: str) -> dict[str, object]:
    failure = "echo 'cannot read the settings' >&2; exit 3"
    serve = SERVE.format(version=version, defect=failure if version.startswith("broken") else ":")
    migrate = MIGRATE.format(version=version, defect=failure if version == "bad-migration" else ":")
    return {"Entrypoint": ["sh", "-c", f'if [ "$1" = migrate ]; then {migrate}; else {serve}; fi', "shop"]}


numbers = [str(number) for number in range(1, LAST_VERSION + 1)]
versions = numbers + [f"broken-{number}" for number in numbers] + ["bad-migration"]
push("shop", layer(PROGRAMS), {version: shop(version) for version in versions})
push("postgres", layer(PROGRAMS, is_database=True), {"17": {"Cmd": ["database"], "User": "999:999"}})
push("bare", layer([]), {"1": {"Entrypoint": ["/bin/busybox"], "Cmd": ["sleep", "9999"]}})
push("keeper", layer(PROGRAMS), {"1": {"Cmd": ["sleep", "9999"], "Volumes": {"/data": {}}}})
