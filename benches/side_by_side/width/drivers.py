"""Jobs that run in another language: in jobs.mjs, in the Go program, or in `quorate bench`."""

import json
import select

from generators import report_of, tool
from results import Cost
from stores import PATIENCE_SECONDS, BenchError, cpu_seconds
from width.meter import LONG_SECONDS, SHORT_SECONDS, cost_of, expect
from width.rows import Job, either
from width.target import Target


def ask_node_js(target: Target, order: object) -> float:
    """Sends an order to jobs.mjs, which answers with a number, or with the text of an error."""
    orders, answers = target.node_js.stdin, target.node_js.stdout
    assert orders
    assert answers
    orders.write(json.dumps(order).encode() + b"\n")
    orders.flush()
    if not select.select([answers], [], [], PATIENCE_SECONDS)[0]:
        target.node_js.kill()
    answer = json.loads(answers.readline() or '"Node.js has ended or is stuck"')
    if isinstance(answer, str):
        raise BenchError(answer)
    return float(answer)


def js(name: str, *arguments: object) -> Job:
    """Returns a job of jobs.mjs. Its preparation is not measured."""

    def job(target: Target, size: int) -> Cost:
        setting = {
            "isQuorate": target.is_quorate,
            "address": target.node.address,
            "ca": target.node.ca and str(target.node.ca),
            "token": target.token,
            "name": target.new_name(),
            "key": target.draw.key(0).decode(),
            "value": target.value.decode(),
            "oldRevision": target.old_revision,
            "shortMs": SHORT_SECONDS * 1000,
            "longMs": LONG_SECONDS * 1000,
        }
        try:
            ask_node_js(target, {"setting": setting, "job": name, "args": [size, *arguments]})
            with target.meter(client=lambda: cpu_seconds(target.node_js.pid)) as meter:
                meter.units = ask_node_js(target, "measure")
        finally:
            ask_node_js(target, "close")
        return meter.cost

    return job


def reported(target: Target, *command: object) -> Cost:
    """Runs a load generator, which times itself without its start."""
    with target.meter(1) as meter:
        printed = target.run(*command)
    line = printed.decode().splitlines()[0]
    report = json.loads(line)
    if "delivered" in report:
        # `quorate bench watch` has other fields, and fails unless every event has arrived.
        units, client = report["delivered"], report["generator_cpu_seconds"]
    else:
        units, client = report_of(line)["completed"], report["generator"]["cpu_seconds"]
    # A transaction whose condition fails is cheaper.
    expect(report.get("conflicts", 0) < units / 20)
    return cost_of(meter.cost.nodes / 1e6, client, report["seconds"], units=units)


def go(operation: str, options: str) -> Job:
    """Returns a job for etcd's Go client, which has Quorate's module on Quorate.

    `{size}` in the options stands for the row's size.
    """

    def job(target: Target, size: int) -> Cost:
        command = [tool("etcd_load"), f"-operation={operation}", f"-module={target.is_quorate}"]
        command += [f"-endpoints={target.node.address}", f"-seconds={LONG_SECONDS}"]
        return reported(target, *command, *options.format(size=size).split())

    return job


def rust(operation: str, options: str) -> Job:
    """Returns a job for the Rust client, by `quorate bench`. On etcd, the Go client does it."""

    def job(target: Target, size: int) -> Cost:
        line = f"bench {operation} --json --clients=1 --seconds=1 --warm-up=0 {options}"
        prefill = ["--prefill"] if operation == "get" else []
        return reported(target, *target.words(line.format(size=size)), *prefill)

    return either(job, go(operation, options))
