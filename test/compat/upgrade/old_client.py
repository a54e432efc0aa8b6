"""Prints what the Python client of a release says about the tasks in the arguments, a line for each."""

import sys

import ecs


def describe(task: ecs.Task) -> str:
    try:
        outcome = task.wait(timeout=30 if task.status()["state"] == "finished" else 0.3).outcome
    except ecs.WaitTimeout:
        outcome = "waits"
    return f"{task.id} {task.status()['state']} {outcome}"


with ecs.Client() as client:
    for name in sys.argv[1:]:
        print(describe(client.task(name)))
