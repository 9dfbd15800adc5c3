"""A BMC with Redfish for all hosts of the lab: passes commands on to their BMCs with IPMI.

So each system has the timing and quirks of its BMC, and answers 503 while that is unreachable.

Arguments: port, certificate, key, the PowerState of a running host, and NAME=OPTIONS for each
host, where OPTIONS are those of the fence agent, separated by commas.
"""

import http.server
import json
import ssl
import subprocess
import sys

SYSTEMS = "/redfish/v1/Systems"
port, certificate, key, running, *hosts = sys.argv[1:]
hosts = dict(host.split("=", 1) for host in hosts)


def ipmi(host: str, action: str) -> subprocess.CompletedProcess[str]:
    """Runs the agent, which reads the state once after a command instead of waiting for it."""
    options = hosts[host].split(",")
    options += [f"action={action}", "power_wait=0", "power_timeout=0.001", "retry_on=0"]
    return subprocess.run(
        ["fence_systole_ipmi"], input="\n".join(options), text=True, capture_output=True
    )


class Bmc(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self, status, content):
        body = json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        host = self.path.rsplit("/", 1)[-1]
        if host in hosts:
            reset = {"target": f"{SYSTEMS}/{host}/Actions/ComputerSystem.Reset"}
            power = {0: running, 2: "Off"}.get(ipmi(host, "status").returncode)
            system = {"PowerState": power, "Actions": {"#ComputerSystem.Reset": reset}}
            self.answer(200 if power else 503, system)
        elif self.path == SYSTEMS:
            self.answer(200, {"Members": [{"@odata.id": f"{SYSTEMS}/{host}"} for host in hosts]})
        else:
            self.answer(200, {"Systems": {"@odata.id": SYSTEMS}})

    def do_POST(self):
        length = int(self.headers["Content-Length"])
        reset = json.loads(self.rfile.read(length))["ResetType"]
        host = self.path.split("/")[-3]
        result = ipmi(host, "on" if reset == "On" else "off")
        is_accepted = result.returncode == 0 or "the BMC accepted" in result.stderr
        self.answer(200 if is_accepted else 503, {})


server = http.server.ThreadingHTTPServer(("", int(port)), Bmc)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(certificate, key)
# A client that loses its power during the handshake must not hold up the others.
server.socket = context.wrap_socket(
    server.socket, server_side=True, do_handshake_on_connect=False
)
server.serve_forever()
