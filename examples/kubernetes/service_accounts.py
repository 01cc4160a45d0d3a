#!/usr/bin/env python3
"""Follows docs/operate/jwt.md: a service account logs in to Quorate with its projected token."""

import os
import re
import sys
import textwrap
from contextlib import ExitStack
from pathlib import Path

from api import Api
from control_plane import ControlPlane
from kubeadm import Kubeadm
from machine import ExampleError, Machine, find_kubernetes, find_quorate
from runner import main, say
from store import NODE_CONFIG, Store

PAGE = Path(__file__).resolve().parents[2] / "docs" / "operate" / "jwt.md"
SHOP = "/api/v1/namespaces/shop"
NOT_PERMITTED = 77


def blocks(language: str) -> list[str]:
    """Returns the page's blocks of code in one language."""
    found = re.findall(rf"```{language}\n(.*?) *```", PAGE.read_text(), re.DOTALL)
    return [textwrap.dedent(block) for block in found]


class Shell:
    """An operator's shell, with kubectl and the admin's token of the programs' own Quorate."""

    def __init__(self, machine: Machine, kubeconfig: Path) -> None:
        self._machine = machine
        tools = machine.directory / "bin"
        tools.mkdir()
        (tools / "quorate").symlink_to(find_quorate())
        (tools / "kubectl").symlink_to(find_kubernetes("kubectl"))
        self._environment = {
            "PATH": f"{tools}:{os.defpath}",
            "HOME": str(machine.directory),
            "KUBECONFIG": str(kubeconfig),
            "QUORATE_CONFIG": "programs.toml",
            # The config.toml in this folder names the cluster of Kubernetes itself.
            "QUORATE_CLUSTER": "programs",
            "QUORATE_TOKEN_FILE": "root.token",
        }

    def run(self, script: str) -> str:
        """Runs commands that must succeed."""
        return self._machine.run("sh", "-ec", script, **self._environment)

    def refusal(self, file: str, key: str = "billing/a") -> str | None:
        """Writes a key with the token in a file. Returns the error, if it is refused."""
        script = f"quorate --token-file {file} put {key} 1"
        result = self._machine.attempt("sh", "-c", script, **self._environment)
        if result.returncode not in (0, NOT_PERMITTED):
            raise ExampleError(f"{script}: {result.stderr}")
        return result.stderr if result.returncode else None

    def expect(self, file: str, cause: str | None, key: str = "billing/a") -> None:
        """Waits until a token is refused for this cause, or accepted if there is none."""

        def is_so() -> bool:
            refusal = self.refusal(file, key)
            return refusal is None if cause is None else cause in (refusal or "")

        self._machine.wait_for(f"{file} to be {cause or 'accepted'}", is_so)


def project_token(api: Api, file: Path) -> None:
    """Asks for the token of the pod's volume, as its kubelet would."""
    pod = api.call("GET", f"{SHOP}/pods/billing")
    source = pod["spec"]["volumes"][0]["projected"]["sources"][0]["serviceAccountToken"]
    spec = {
        "audiences": [source["audience"]],
        "expirationSeconds": source["expirationSeconds"],
        "boundObjectRef": {"kind": "Pod", "name": "billing", "uid": pod["metadata"]["uid"]},
    }
    path = f"{SHOP}/serviceaccounts/{pod['spec']['serviceAccountName']}/token"
    file.write_text(api.call("POST", path, {"spec": spec})["status"]["token"])


def follow_page(machine: Machine, shell: Shell) -> None:
    """Runs the page's steps, with a new node that requires tokens."""
    save_keys, create_token, check = blocks("sh")
    shell.run("kubectl create namespace shop; kubectl create serviceaccount billing -n shop")
    shell.run(save_keys)
    node = NODE_CONFIG.format(number=9, client=next(machine.ports), peer=next(machine.ports))
    config = f'[cluster]\nname = "programs"\n{node}\n{blocks("toml")[0]}'
    (machine.directory / "programs.toml").write_text(config)
    options = ["--config", "programs.toml", "--set", "storage.allow_tmpfs=true"]
    machine.start("n9", [find_quorate(), *options, "node", "--id", "9"])
    shell.run("env -u QUORATE_TOKEN_FILE quorate --timeout-ms 60000 auth init --out root.token")
    shell.run(create_token)
    (machine.directory / "pod.yaml").write_text(blocks("yaml")[0])
    shell.run("kubectl create --validate=strict --filename pod.yaml")
    shell.run(check)


def steps(machine: Machine, _: ExitStack) -> None:
    """Starts an API server, follows the page, and changes the API server's key."""
    store = Store(machine)
    store.start(*store.nodes)
    kubeadm = Kubeadm(machine, store)
    kubeadm.create_certificates()
    control_plane = ControlPlane(machine, kubeadm.certificates)
    api = control_plane.start_one_api_server(store)
    shell = Shell(machine, control_plane.write_kubeconfig(api))
    follow_page(machine, shell)
    project_token(api, machine.directory / "pod.jwt")
    shell.expect("pod.jwt", None)
    shell.expect("pod.jwt", "may not", key="payroll/a")
    say("the pod's token writes its own keys, and no others")

    shell.run("kubectl create token billing -n shop > api.jwt")
    shell.expect("api.jwt", "audience")
    shell.run("kubectl create serviceaccount root -n shop")
    shell.run("kubectl create token root -n shop --audience quorate > root.jwt")
    shell.expect("root.jwt", "not known here")
    say("a token for the API server is refused, and so is another account")

    machine.kill(api.name)
    shell.run("openssl genrsa -out pki/sa.key 2048; openssl rsa -pubout <pki/sa.key >pki/sa.pub")
    control_plane.start_one_api_server(store)
    project_token(api, machine.directory / "new.jwt")
    shell.expect("new.jwt", "key is not in jwt.keys")
    shell.run(blocks("sh")[0])
    shell.expect("new.jwt", None)
    shell.expect("pod.jwt", "key is not in jwt.keys")
    say("the API server has changed from ECDSA to RSA, and only its new tokens work")

    shell.run("quorate token revoke k8s:shop:billing")
    shell.expect("new.jwt", "was revoked")


if __name__ == "__main__":
    sys.exit(main(__doc__, steps, "the page on JWTs works with a real API server"))
