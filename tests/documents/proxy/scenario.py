"""Runs clients through a proxy. `mod.rs` starts this in new namespaces and an empty directory.

Each write puts a key of its own, so a key with version 2 was written twice. To kill the leader at
the worst moment, `fail_over` pauses the followers. The leader then logs and sends writes, but
cannot answer them. After its death the followers commit these writes, so whatever repeats one
without a session doubles it.
"""

import base64
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path

from machines import (
    PROXY,
    QUORATE,
    TIMEOUT,
    Cluster,
    block,
    run,
    start,
    start_haproxy,
    start_nginx,
    succeeds,
    up_for_haproxy,
    wait_for,
)
from quorate import sync

COMMAND = [QUORATE, "--endpoints", PROXY, "--ca", "ca.pem", "--timeout-ms", "60000"]
ETCDCTL = ["etcdctl", "--endpoints", f"https://{PROXY}", "--cacert", "ca.pem"]
ETCDCTL += ["--dial-timeout", "60s", "--command-timeout", "60s"]
CURL = ["curl", "-sSf", "--cacert", "ca.pem"]
PIPES = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 1}
# Holders renew after a third. The rest must outlast the pause, and up to 20 s after a split vote.
TTL = 60
"""The locks' time to live in seconds. It outlasts a failover on a busy machine."""
UNKNOWN = (0, 502, 504)
NOT_EXECUTED = (503,)

threads = ThreadPoolExecutor(200)
numbers = itertools.count(1)


class Failed(Exception):
    """A write has ended with an error that the page allows while a node dies."""


class Java:
    """Java's standard HTTP client."""

    def __init__(self, scheme, *options):
        self.url = f"{scheme}://{PROXY}"
        source = Path(__file__).with_name("Writer.java")
        # Java names its file of statistics by its process id, which other namespaces use too.
        options = ("-XX:-UsePerfData", "-XX:TieredStopAtLevel=1", "-Xlog:disable", *options)
        self.process = start("java", "java", *options, source, **PIPES)
        self.pending = {}
        self.writing = threading.Lock()
        threads.submit(self.read)

    def read(self):
        for line in self.process.stdout:
            id, status, body = line.split(" ", 2)
            self.pending.pop(int(id)).set_result((int(status), body))

    def send(self, method, path, body="-", idempotency_key="-", client="shared"):
        id = next(numbers)
        response = self.pending[id] = Future()
        line = f"{id} {client} {method} {self.url}{path} {body} {idempotency_key}\n"
        with self.writing:
            self.process.stdin.write(line)
        status, text = response.result(TIMEOUT)
        if status in UNKNOWN + NOT_EXECUTED:
            raise Failed(status, text)
        assert status == 200, f"{method} {path}: {status} {text}"
        return json.loads(text)


class Clients:
    """Every kind of client. Each knows only the proxy's address."""

    def __init__(self):
        trust = ["-keystore", "trusted", "-storepass", "public", "-file", "ca.pem"]
        run("keytool", "-importcert", "-noprompt", *trust)
        store = "-Djavax.net.ssl.trustStore"
        self.java = Java("https", f"{store}=trusted", f"{store}Password=public")
        self.python = sync.connect(PROXY, ca="ca.pem", deadline=TIMEOUT)
        self.python.put("page", "new")
        child = "ui::keys::changing::child_that_edits_a_key_behind_a_proxy"
        tests = [os.environ["TESTS"], "--ignored", "--exact", "--nocapture", child]
        page = {**os.environ, "PAGE": f"https://{PROXY}/ui/#keys/page"}
        self.browser = start("browser", *tests, env=page, **PIPES)
        # On a busy machine, Java's first TLS handshake can take longer than a node waits.
        wait_for("connection of Java", partial(is_answered, self.java.send, "GET", "/v1/status"))
        self.session = self.java.send("POST", "/v1/session")["session"]
        self.keeps_connections = True
        self.written = []
        self.in_doubt = []

    def command_line(self, key):
        run(*COMMAND, "put", key, "x")

    def library(self, key):
        self.python.put(key, "x")

    def etcdctl(self, key):
        done = subprocess.run([*ETCDCTL, "put", key, "x"], capture_output=True, check=False)
        if done.returncode != 0:
            raise Failed(0, done.stderr)

    def http(self, key, idempotency_key="-"):
        client = "shared" if self.keeps_connections else key
        self.java.send("PUT", f"/v1/kv/{key}", "x", idempotency_key, client)

    def http_in_session(self, key):
        idempotency_key = f"{self.session}/{next(numbers)}"
        wait_for("answer", lambda: is_answered(self.http, key, idempotency_key))

    def all(self):
        return [self.command_line, self.library, self.etcdctl, self.http, self.http_in_session]

    def begin(self, write):
        key = f"w.{write.__name__}.{next(numbers)}."
        return key, threads.submit(write, key)

    def write_with(self, *writes):
        """None of these writes may fail."""
        for key, result in [self.begin(write) for write in writes]:
            result.result(TIMEOUT)
            self.written.append(key)

    def write_in_the_page(self, health):
        self.browser.stdin.write(f"{health}\n")
        assert f"wrote {health}\n" in self.browser.stdout, "the browser has failed"


def is_answered(send, *arguments):
    try:
        send(*arguments)
    except Failed:
        return False
    return True


def take_locks(cluster, leader):
    """Start holders until one of each program is connected to the leader."""
    holders = []
    for command in ([*COMMAND, "lock", f"--ttl={TTL}s"], [*ETCDCTL, "lock", f"--ttl={TTL}"]):

        def one_more(command=command):
            known = leases(cluster, leader)
            holder = start("locks", *command, f"lock{next(numbers)}", stdout=subprocess.PIPE)
            assert holder.stdout.readline(), f"{command} got no lock"
            holders.append(holder)
            (lease,) = leases(cluster, leader) - known
            connections = cluster.ask(leader, f"/v1/holders?lease={lease}")["holders"]
            return any(connection["node"] == leader for connection in connections)

        wait_for("holder at the leader", one_more)
    return holders


def leases(cluster, id):
    return {lease["ID"] for lease in cluster.ask(id, "/v3/lease/leases", "-d{}").get("leases", [])}


def log_at(cluster, leader, begin, kinds, deadline):
    """Begin writes until the leader has logged one of each kind. Return those, or None if late.

    The proxy chooses a node for each new connection, so some of them reach the leader.
    """
    missing = {write: [] for write in kinds}
    logged = []
    while missing and time.monotonic() < deadline:
        for write, keys in list(missing.items()):
            if found := [key for key in keys if cluster.has_logged(leader, key)]:
                logged.append(found[0])
                del missing[write]
            else:
                keys.append(begin(write))
        time.sleep(0.1)
    return None if missing else logged


def fail_over(cluster, clients, leader):
    """Kill the leader while it owes answers. Return writes that the followers then commit."""
    followers = cluster.nodes.keys() - {leader}
    writes = []

    def begin(write):
        writes.append(clients.begin(write))
        return writes[-1][0]

    def hold_writes():
        """A leader that commits nothing soon refuses writes, so a slow attempt starts over."""
        wait_until_the_proxy_serves()
        cluster.signal(followers, signal.SIGSTOP)
        log = partial(log_at, cluster, leader, begin, deadline=time.monotonic() + 4)
        begin(clients.command_line)
        begin(clients.library)
        logged = log([clients.etcdctl, clients.http, clients.http_in_session])
        # The leader logs and sends in parallel. After one more write, it has sent the earlier ones.
        is_held = logged and log([clients.http])
        if is_held:
            cluster.signal([leader], signal.SIGSTOP)
        cluster.signal(followers, signal.SIGCONT)
        return is_held and logged

    clients.keeps_connections = False
    logged = wait_for("unanswered writes in the leader's log", hold_writes)
    for id, key in itertools.product(followers, logged):
        wait_for(f"{key} at node {id}", partial(cluster.has_logged, id, key))
    cluster.kill(leader)
    for key, result in writes:
        try:
            result.result(TIMEOUT)
            clients.written.append(key)
        except Failed as error:
            # Only writes without a session raise this.
            if error.args[0] not in NOT_EXECUTED:
                clients.in_doubt.append(key)
    clients.keeps_connections = True
    return logged


def write_until_all_are_renewed(cluster, clients, held):
    leader = cluster.leader()
    least = dict.fromkeys(held, TTL)

    def are_renewed():
        # These clients do not try again, so they would show a write that is sent to the dead node.
        clients.write_with(clients.etcdctl, *[clients.http] * 3)
        for lease in list(least):
            left = cluster.ask(leader, "/v3/lease/timetolive", "-d", json.dumps({"ID": lease}))
            seconds = int(left.get("TTL", 0))
            assert seconds > 0, f"the lease {lease} has ended"
            if seconds > least[lease]:
                del least[lease]
            else:
                least[lease] = seconds
        return not least

    wait_for("renewal of each lease", are_renewed)


def check_sizes():
    """The longest value passes, as bytes, in JSON and by gRPC."""
    value = b"x" * 1_572_864
    Path("long").write_bytes(value)
    Path("long.json").write_text(json.dumps({"key": "bA==", "value": encode(value)}))
    run(*CURL, "-T", "long", f"https://{PROXY}/v1/kv/long")
    run(*CURL, "-d", "@long.json", f"https://{PROXY}/v3/kv/put")
    run(*ETCDCTL, "put", "long", input=value.decode())


def encode(data):
    return base64.b64encode(data).decode()


def kill_the_leader_behind(start_proxy, language):
    # The leader must keep leading while its followers are paused.
    cluster = Cluster(tls=True, election_timeout_ms=10_000)
    shutil.copy("certs/ca.pem", "ca.pem")
    shutil.copy("certs/node-1/client.pem", "proxy.pem")
    shutil.copy("certs/node-1/client.key", "proxy.key")
    start_proxy(block(language))
    wait_until_the_proxy_serves()
    clients = Clients()
    for line in block("console").splitlines():
        run(*[QUORATE if word == "quorate" else word for word in line.split()[1:]])
    check_sizes()
    clients.write_with(*clients.all())
    clients.write_in_the_page("healthy")
    leader = cluster.leader()
    holders = take_locks(cluster, leader)
    with clients.python.lock("library", ttl=TTL):
        held = leases(cluster, leader)
        assert len(held) == len(holders) + 1, held
        logged = fail_over(cluster, clients, leader)
        cluster.leader()
        wait_until_the_proxy_serves()
        write_until_all_are_renewed(cluster, clients, held)
        clients.write_with(*clients.all())
        clients.write_in_the_page("degraded")
        assert [holder.poll() for holder in holders] == [None] * len(holders), "a lock was lost"
    versions = {entry.key.decode(): entry.version for entry in clients.python.scan(prefix="w.")}
    doubled = [key for key, version in versions.items() if version > 1]
    assert not doubled, f"written twice: {doubled}"
    assert versions.keys() - clients.in_doubt == set(clients.written), versions
    assert versions.keys() >= set(logged), f"{logged} were not executed, so nothing could double"
    assert clients.python.get("page").version == 3


def wait_until_the_proxy_serves():
    """The proxy avoids a node for a while after it has been slow or without a leader."""
    for command in ([*CURL, f"https://{PROXY}/readyz"], [*ETCDCTL, "get", "page"]):
        wait_for("answer through the proxy", partial(succeeds, *command))


USUAL_NGINX = """
upstream nodes { server db1:7101; server db2:7101; server db3:7101; keepalive 16; }
server {
    listen 10.0.1.1:7101;
    location / {
        proxy_pass http://nodes;
        proxy_http_version 1.1;
        proxy_set_header Host $host;
        proxy_set_header Upgrade $http_upgrade;
        proxy_set_header Connection "upgrade";
    }
}
"""
USUAL_HAPROXY = """
listen {probe}
    bind 10.0.1.1:{port}
    option httpchk /{probe}
    default-server check inter 100ms
    server n1 db1:7101
    server n2 db2:7101
    server n3 db3:7101
"""


def usual_settings():
    """The settings of most guides, without TLS. Java then offers an upgrade with each request."""
    cluster = Cluster(tls=False, election_timeout_ms=3_000)
    start_nginx(USUAL_NGINX)
    java = Java("http")
    put = json.dumps({"key": encode(b"usual"), "value": encode(b"x")}, separators=(",", ":"))
    # If a node closes connections without notice, one of the next requests meets such a close.
    with ThreadPoolExecutor(8) as writers:
        list(writers.map(lambda _: java.send("POST", "/v3/kv/put", put), range(600)))
    (entry,) = cluster.ask(1, "/v3/kv/range", "-d", json.dumps({"key": encode(b"usual")}))["kvs"]
    assert entry["version"] == "600", entry

    # These checks name no method, so HAProxy asks with OPTIONS.
    probes = {"readyz": 7102, "leaderz": 7103}
    start_haproxy("".join(USUAL_HAPROXY.format(probe=it, port=probes[it]) for it in probes))
    leader = cluster.leader()
    wait_for("three ready nodes", lambda: up_for_haproxy("readyz") == {1, 2, 3})
    wait_for("check that only the leader passes", lambda: up_for_haproxy("leaderz") == {leader})
    cluster.kill(leader)
    cluster.kill(min(cluster.nodes))
    wait_for("failed check without a quorum", lambda: not up_for_haproxy("readyz"))


def main():
    scenarios = {
        "nginx": lambda: kill_the_leader_behind(start_nginx, "nginx"),
        "haproxy": lambda: kill_the_leader_behind(start_haproxy, "haproxy"),
        "usual": usual_settings,
    }
    code = 0
    try:
        scenarios[sys.argv[1]]()
    except Exception:
        code = 1
        for log in sorted(Path().glob("*.log")):
            print(f"--- {log}", *log.read_text().splitlines()[-20:], sep="\n")
        sys.excepthook(*sys.exc_info())
    sys.stdout.flush()
    # Threads may still wait for a client. The end of this process ends all others.
    os._exit(code)


main()
