"""The network, the nodes and the proxies, in namespaces that end with this process.

    this namespace: the clients        the namespace `inside`
    10.0.1.2 ────────────────────────► db.example.com, 10.0.1.1 ──► db1 to db3, 10.0.2.1 to 3

Packets from a client to a node are dropped without an answer, as by a firewall.
"""

import json
import os
import re
import socket
import subprocess
import textwrap
import time
from pathlib import Path
from signal import SIGSTOP

QUORATE = os.environ["BINARY"]
PROXY = "db.example.com:7101"
INSIDE = ["nsenter", "--net=/run/netns/inside"]
TIMEOUT = 60
"""Only ends a test that hangs."""

NETWORK = """
# The nodes' data goes here too, so that the syncs of other tests do not stall them.
mount -t tmpfs none /run
printf '127.0.0.1 localhost\n10.0.1.1 db.example.com\n' > hosts
ip netns add inside
ip link add outer type veth peer name inner netns inside
# Chromium cancels its requests if an address appears later.
ip link set outer addrgenmode none
ip address add 10.0.1.2/24 dev outer
ip -n inside address add 10.0.1.1/24 dev inner
for id in 1 2 3; do
    ip -n inside address add 10.0.2.$id/32 dev lo
    echo 10.0.2.$id db$id >> hosts
done
mount --bind hosts /etc/hosts
for link in lo outer; do ip link set $link up; done
for link in lo inner; do ip -n inside link set $link up; done
ip neighbour add 10.0.1.9 lladdr 02:00:00:00:00:09 dev outer
ip route add 10.0.2.0/24 via 10.0.1.9
"""

# What Debian's main files put around the page's blocks, with paths in the current directory.
NGINX_MAIN = """
daemon off; user root; worker_processes 2; pid nginx.pid;
events { worker_connections 768; }
http {
    access_log off; gzip on;
    client_body_temp_path body; proxy_temp_path proxy;
    fastcgi_temp_path other; scgi_temp_path other; uwsgi_temp_path other;
    %s
}
"""
HAPROXY_MAIN = """
global
    stats socket unix@haproxy.socket
defaults
    log stderr local0
    mode http
    option httplog
    option dontlognull
    timeout connect 5000
    timeout client 50000
    timeout server 50000
%s
"""


def run(*command, **options):
    """Run a command that must succeed, and return its output."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def succeeds(*command):
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def start(name, *command, **options):
    """Start a process whose errors go to NAME.log."""
    with open(f"{name}.log", "a") as log:
        options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, **options}
        return subprocess.Popen(command, text=True, **options)


def wait_for(what, look):
    """Poll until `look` returns a true value, and return that."""
    began = time.monotonic()
    while not (found := look()):
        assert time.monotonic() - began < TIMEOUT, f"no {what} within {TIMEOUT} s"
        time.sleep(0.1)
    return found


def block(language):
    """Return the page's only block in that language, with this test's paths and address."""
    page = (Path(__file__).parents[3] / "docs/operate/proxy.md").read_text()
    (text,) = re.findall(f"```{language}\n(.*?) *```", page, re.DOTALL)
    text = re.sub("(bind|listen) :?7101", r"\1 10.0.1.1:7101", text)
    return textwrap.dedent(text).replace("/etc/ssl/quorate", os.getcwd())


def connects(host):
    try:
        socket.create_connection((host, 7101), timeout=0.3).close()
    except OSError:
        return False
    return True


def start_nginx(text):
    Path("nginx.conf").write_text(NGINX_MAIN % text)
    start("nginx", *INSIDE, "nginx", "-p", os.getcwd(), "-c", "nginx.conf", "-e", "stderr")
    wait_for("nginx", lambda: connects("db.example.com"))


def start_haproxy(text):
    Path("haproxy.cfg").write_text(HAPROXY_MAIN % text)
    start("haproxy", *INSIDE, "haproxy", "-f", "haproxy.cfg")
    wait_for("HAProxy", Path("haproxy.socket").exists)


def up_for_haproxy(backend):
    """Return the ids of the nodes whose last health check has passed."""
    with socket.socket(socket.AF_UNIX) as stats:
        stats.connect("haproxy.socket")
        stats.sendall(b"show stat\n")
        rows = [line.split(",") for line in stats.makefile()]
    return {int(row[1][1:]) for row in rows if row[0] == backend and "L7OK" in " ".join(row)}


class Cluster:
    """Three nodes, prepared as the page says. Only this class talks to them directly."""

    def __init__(self, tls, election_timeout_ms):
        run("sh", "-ec", NETWORK)
        self.scheme = "https" if tls else "http"
        # These tests are about the proxies, so their clients have no tokens.
        config = '[cluster]\nname = "prod"\nopen = true\n'
        for id in (1, 2, 3):
            config += f'[[node]]\nid = {id}\ndata_dir = "/run/n{id}"\n'
            config += f'client = "db{id}:7101"\npeer = "db{id}:7201"\n'
        config += f'[tls]\nmode = "{"require" if tls else "off"}"\n'
        config += f"[raft]\nelection_timeout_ms = {election_timeout_ms}\n"
        config += "[session]\nttl_ms = 600_000\n[log]\nslow_sync_ms = 60_000\n"
        config += "[storage]\npreallocate_bytes = 1_048_576\nmin_free_bytes = 0\n"
        config += "allow_tmpfs = true\n"
        Path("config.toml").write_text(config + block("toml"))
        if tls:
            run(QUORATE, "certs", "init")
            run(QUORATE, "certs", "node", "1", "2", "3")
            run(QUORATE, *block("sh").split()[1:])
        run(QUORATE, "config", "check")
        self.nodes = {
            id: start(f"n{id}", *INSIDE, QUORATE, "node", "--id", str(id)) for id in (1, 2, 3)
        }
        self.leader()
        assert not any(connects(f"db{id}") for id in self.nodes), "clients reach a node"

    def ask(self, id, path, *options):
        """Return a node's JSON response, or an empty one."""
        url = f"{self.scheme}://db{id}:7101{path}"
        command = [*INSIDE, "curl", "-sf", "--cacert", "certs/ca.pem", *options, url]
        return json.loads(subprocess.run(command, capture_output=True, check=False).stdout or "{}")

    def leader(self):
        """Wait until all running nodes follow one of them, and return its id."""

        def agreed():
            statuses = [self.ask(id, "/v1/status") for id in self.nodes]
            leaders = {(status.get("leader") or {}).get("id") for status in statuses}
            return len(leaders) == 1 and leaders <= self.nodes.keys() and leaders.pop()

        return wait_for("leader", agreed)

    def signal(self, ids, number):
        for id in ids:
            self.nodes[id].send_signal(number)
            if number == SIGSTOP:
                # A process runs on until one of its threads has handled the signal.
                os.waitid(os.P_PID, self.nodes[id].pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def kill(self, id):
        node = self.nodes.pop(id)
        node.kill()
        node.wait()

    def has_logged(self, id, key):
        """Whether a key is in a node's write-ahead log, committed or not."""
        return succeeds("grep", "-rqF", key, f"/run/n{id}")
