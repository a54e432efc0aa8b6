"""The client, which submits tasks and batches, and opens sandboxes."""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from ._batch import Batch
from ._config import resolve
from ._endpoint import Request
from ._errors import OutputIncomplete
from ._folders import Folders
from ._identity import Identity, identity_of
from ._images import StoredImage, stored_image
from ._items import Input
from ._map import owned_results
from ._options import (
    MOST_REQUEST_BYTES, Argument, BatchOptions, Duration, LocalPath, TaskOptions, content, encode, task_request,
)
from ._owning import owning
from ._pack import Archive
from ._result import Result
from ._runs import Run
from ._sandbox import Sandbox, submitted_sandbox
from ._schedule import Schedule, ScheduleStatus, schedule_status
from ._stored_secrets import Secret, request_to_store, secret_of, secret_path
from ._submission import Submission
from ._task import Chunk, Task
from ._template import PlannedItem
from ._transport import Transport, key_header

if TYPE_CHECKING:
    from typing_extensions import Unpack  # type checkers bring it with them


class Client:
    """Runs tasks on a cluster. Threads may share a client, and creating a client opens no connection.

    Arguments take precedence over environment variables. The variables take precedence over ecsctl's current context,
    which is a saved endpoint and API key.

    - `endpoint` (`ECS_ENDPOINT`) has the URLs of the control nodes, as a list or separated by commas. The default is
      that of the current context, also for another key. Without a context, it is `http://127.0.0.1:8448`.
    - `key` and `secret` (`ECS_KEY`, `ECS_SECRET`) are the API key.
    - `ca_cert` (`ECS_CA_CERT`) is a file with the cluster's CA certificate, which replaces the system's CAs.
    - `context` (`ECS_CONTEXT`) names a context of ecsctl. If you pass this argument, the environment variables are
      ignored.
    - `patience` is the number of seconds for which a request is retried while no control node can serve it.

    If you set an endpoint that is not among the context's endpoints, the client ignores the context, so that the
    context's secret does not reach another cluster by accident. The context's key goes to another endpoint only if you
    pass both `context` and `endpoint` as arguments. The client uses an `http://` proxy in `HTTPS_PROXY` or
    `HTTP_PROXY`, except for loopback addresses and the hosts in `NO_PROXY`. The client never follows redirects.

    If a control node fails, the client tries the next node. A node that does not respond counts as failed after 30
    seconds, or after up to 10 minutes while the node stores a batch. The time in `patience` starts when all nodes have
    failed once. Before the next try, the client waits for at least the time in the header `Retry-After`. If that time
    exceeds `patience`, the call fails at once.

    A repeated call with the same `idempotency_key` returns the same task or batch. If the repeated call describes
    different work, it raises Conflict, whose attribute `task` or `batch` has the id from the earlier call.

    Clients, tasks, batches, sandboxes, results and errors can be pickled. A pickle has the addresses, the name of the
    key and the fetched output, but not the secret. To make requests, the process that loads the pickle needs the same
    API key, either in a `Client` of its own, in its environment variables or in its ecsctl context. A forked child
    process may use its parent's client. When the child exits, it neither cancels the parent's work nor closes the
    parent's sandboxes.
    """

    def __init__(
        self,
        endpoint: str | Sequence[str] | None = None,
        *,
        key: str | None = None,
        secret: str | None = None,
        ca_cert: LocalPath | None = None,
        context: str | None = None,
        patience: float = 20.0,
    ) -> None:
        access = resolve(os.environ, endpoint or "", key or "", secret or "", os.fspath(ca_cert or ""), context or "")
        self.endpoints: Sequence[str] = tuple(access.endpoints)
        """The URLs of the control nodes."""
        self._transport = Transport(access, patience)

    def __repr__(self) -> str:
        return f"<ecs.Client {','.join(self.endpoints)}>"

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the client's idle connections. Tasks and batches keep running in the cluster."""
        self._transport.close()

    def run(
        self,
        image: str,
        command: Sequence[Argument] = (),
        *,
        on_output: Callable[[Chunk], object] | None = None,
        idempotency_key: str | None = None,
        **options: Unpack[TaskOptions],
    ) -> Result:
        """Run a command in a new container, and return its result, even if the command has failed.

        `on_output` is called with each piece of output as it appears, including output beyond `max_output`. If
        `on_output` has missed a part of the output, the call raises OutputIncomplete when the task has finished. That
        error has the task's result in its attribute `result`.

        If the call is interrupted, for example by Ctrl-C, the task is cancelled, unless the call has an
        `idempotency_key`. The task also keeps running if the interruption comes before the cluster has returned the
        task's id.
        """
        attach = on_output is not None
        task, record = self._submit(image, command, options, idempotency_key, attach=attach, awaited=True)
        with owning(task, keep=idempotency_key is not None):
            task._supply(record)
            missed = None if on_output is None else _pass_output(task, on_output)
            result = task.wait()
        if missed:
            missed.result = result
            raise missed
        return result

    def submit(
        self,
        image: str,
        command: Sequence[Argument] = (),
        *,
        idempotency_key: str | None = None,
        **options: Unpack[TaskOptions],
    ) -> Task:
        """Submit a task, and return without waiting for its result.

        The result stays for its whole `retention`, even after you have read it. If the cluster has no room for it, the
        call raises an APIError with the code "no_room". A busy service should use `run`, which needs no such room.

        The call returns when the cluster has stored the task, and the task's node has received any large files. If the
        call is interrupted before the files have arrived, or the files are refused, the task is cancelled, unless the
        call has an `idempotency_key`. After an outage during the upload, repeat the call with the error's
        `idempotency_key`. `Client.task` can't continue the upload, because it does not know the files. Repeat the call
        before the task has waited on its node for a minute, or the task ends as "start_failed".

        A retried task needs its large files again, unless the object store has them. The client sends the files again
        during `run`, and during `wait` and `follow` of the returned task. If none of these calls is running, the retry
        ends as "start_failed".
        """
        task, record = self._submit(image, command, options, idempotency_key, attach=False)
        with owning(task, keep=idempotency_key is not None):
            task._supply(record)
        return task

    def task(self, id: str) -> Task:
        """Return the task that has this id. The call sends no request to the cluster."""
        return Task(self._transport, id)

    def sandbox(
        self,
        image: str,
        *,
        deadline: Duration | None = None,
        idempotency_key: str | None = None,
        **options: Unpack[TaskOptions],
    ) -> Sandbox:
        """Open a sandbox, which is a container without a program of its own, and return when it accepts commands.

        The sandbox ends when you leave its `with` block. At its `deadline`, which is an hour after the submission by
        default, it is paused (see `on_deadline`). This method takes the options of a task, except for `stdin`,
        `entrypoint` and `retry`.

        If the cluster is full, the call logs a warning with the reason, and waits for at most `queue_timeout`. If the
        sandbox can't start, TaskFailed is raised. If the call is interrupted, the sandbox is closed, unless the call
        has an `idempotency_key`. A repeated call with that key does not resume a paused sandbox.
        """
        options["idle"] = True
        if deadline is not None:
            if options.get("total_timeout") is not None:
                raise ValueError("deadline and total_timeout are the same limit, so pass only one of them")
            options["total_timeout"] = deadline
        task, record = self._submit(image, (), options, idempotency_key, attach=False)
        with owning(task, keep=idempotency_key is not None):
            because = record.get("waiting_because")
            if because and not record.get("paused") and not because.endswith("about to be placed"):
                # Unlike warnings.warn, this can't become an exception in a program that means to wait.
                logging.getLogger("ecs").warning("the sandbox %s waits: %s", task.id, because)
            task._supply(record)
            if task._await_start()["state"] == "finished":
                task.wait().check()
        return submitted_sandbox(task, record)

    def find_sandbox(self, id: str) -> Sandbox:
        """Return the sandbox that has this id. The call sends no request to the cluster.

        The id may also belong to any task that was submitted with `exec`.
        """
        return Sandbox(self._transport, self.task(id))

    def map(
        self,
        image: str,
        command: Sequence[Argument],
        inputs: Iterable[Input],
        *,
        ordered: bool = True,
        parallel: int | None = None,
        placeholder: str = "{}",
        download: Mapping[str, LocalPath] | None = None,
        replace_results: bool = False,
        keep_results: bool = False,
        idempotency_key: str | None = None,
        **options: Unpack[BatchOptions],
    ) -> Generator[Result, None, None]:
        """Run a command once for each of up to a million inputs, as one batch, and iterate over the results.

        **Inputs.** Each input becomes one item of the batch. The input replaces every `placeholder` in the command, or
        is appended to a command that has no placeholder. `placeholder=""` turns the replacement off. An item without
        arguments runs the command unchanged. If `inputs` is an open file, each line that is not blank is an input,
        without its line ending. An item may have up to 256 KiB, not counting its files.
        The call raises ValueError if the placeholder stands inside a script that would interpret an input, or if an
        input would become a shell's `$0`. At most `parallel` items are queued or running as tasks at the same time.

        **Tables.** If the inputs are dictionaries, each dictionary is a row of a table. In the command, `env`, `files`
        and `download`, `{column}` is replaced by the row's value for that column. Only the columns that you use are
        sent to the cluster. An unknown column raises ValueError, and so does a row that lacks a used column. Pass a
        `csv.DictReader` itself rather than a list of its rows, because the client can't detect missing cells in such a
        list. None and NaN become empty text, and lists, arrays, dictionaries and booleans become JSON. Braces that
        belong to scripts, such as `${HOME}` and `{print $1}`, stay as they are, and `{{name}}` gives the text `{name}`.
        A column in another option, such as `stdin`, raises ValueError. `keep_columns=True` sends all columns.

        **Data frames.** Each row of a pandas DataFrame is an input, even an empty one, and `result.index` is the row's
        position for `iloc`. Named levels of the index are columns too, and a column `("a", "b")` is called `a.b`. If a
        column of floats has only whole numbers, 7.0 becomes `7`. A Series is a list of inputs.

        **Secrets for each item.** `secret_env={"PASSWORD": "{password}"}` gives each item the cell of its row. The cell
        is stored encrypted and appears in no result, unless the program prints it. Only the name of a column in single
        braces is replaced there, and all other braces stay. If a whole value is a column that you also use elsewhere,
        the call raises ValueError. `Item(secret_env=...)` takes an item's secrets without any replacement.

        **Files for each item.** A local path in `files` with `{}` or `{column}` names a file or directory for one item.
        The input is then not appended to the command. For such files, the cluster needs an object store. The client
        checks all files before the submission. With a path such as `"data/{}"`, it refuses an input that leads out of
        the directory `data`. The files are sent in pieces of about 32 MiB while the first items run, and the call
        returns after the last piece. A repeated call with the same `idempotency_key` sends only the remaining files,
        and raises Conflict if the size or modification time of a file has changed.

        **Downloads.** `download={"/out": "results/{}"}` adds `/out` to `outputs`, and saves each item's `/out` at the
        local path before the item's result is yielded. Only the local path can have braces. In that path, `{}` always
        stands for the input, even if you have set another `placeholder`. A download always stays inside the directory
        that precedes the first braces. To ensure this, a leading `/` or `../` of the input is dropped, and a URL
        becomes a single file name. If the local path has no braces, the items get the directories `000000`, `000001`
        and so on. Equal or nested destinations raise ValueError before anything runs. Results of another run in the
        folder raise FileExistsError, unless `replace_results` deletes them or `keep_results` accepts them. If files of
        a successful item are missing, the loop raises FilesIncomplete in place of the last result.

        **Order.** Results come in the order of the inputs, or with `ordered=False` as the items end. Results that
        arrive before their turn wait in a temporary file, which takes at most twice their size plus 16 MiB. The first
        time that an item fails while earlier items are still running, the logger "ecs" reports the failure at once. You
        get a warning if the cluster can't keep all results.

        **Cancellation.** The batch is submitted at once. If you begin to iterate and stop before the last result, for
        example with `break` or Ctrl-C, the batch is cancelled, unless the call has an `idempotency_key`. The
        cancellation happens when the iterator is closed or dropped. So if you keep the iterator in a variable, call its
        `close()`. The batch is not cancelled if you leave the loop at a result whose output or files were unreachable,
        even if you have caught that error. To end the batch in that case, call `client.batch(error.batch).cancel()`.
        """
        folders = Folders(download, replace_results, keep_results)
        with contextlib.closing(Submission(image, command, parallel, options, folders)) as submission:
            items = submission.read(inputs, placeholder)
            batch = submission.send(self._transport, idempotency_key) if items or options.get("name") else None
        if batch is None:  # an earlier run's results must not pass for those of this empty one
            folders.admit(Run)
            folders.begin("")
        return owned_results(batch, items, ordered, folders, keep=idempotency_key is not None)

    def submit_batch(
        self,
        image: str,
        command: Sequence[Argument],
        inputs: Iterable[Input],
        *,
        parallel: int | None = None,
        placeholder: str = "{}",
        idempotency_key: str | None = None,
        **options: Unpack[BatchOptions],
    ) -> Batch:
        """Submit a batch as `map` does, and return when the cluster has stored the whole batch."""
        with contextlib.closing(Submission(image, command, parallel, options, Folders(None))) as submission:
            if not submission.read(inputs, placeholder) and not options.get("name"):
                raise ValueError("a batch needs at least one input, or a name")
            return submission.send(self._transport, idempotency_key)

    def dry_run(
        self,
        image: str,
        command: Sequence[Argument],
        inputs: Iterable[Input],
        *,
        ordered: bool = True,
        parallel: int | None = None,
        placeholder: str = "{}",
        download: Mapping[str, LocalPath] | None = None,
        replace_results: bool = False,
        keep_results: bool = False,
        idempotency_key: str | None = None,
        **options: Unpack[BatchOptions],
    ) -> list[PlannedItem]:
        """Check the arguments as `map` does, and return the items that `map` would run.

        The call sends no request to the cluster.
        """
        items: list[PlannedItem] = []
        folders = Folders(download, replace_results, keep_results)
        with contextlib.closing(Submission(image, command, parallel, options, folders)) as submission:
            if submission.read(inputs, placeholder, items.append):
                submission.check_files()
            folders.admit(lambda: folders.guess_run(idempotency_key), submission.sources())
        return items

    def batch(self, id: str) -> Batch:
        """Return the batch that has this id, or the newest run of this name. The call sends no request.

        If the name may also mean another batch, such as an unfinished one, the methods that change, retry or delete
        the batch raise Error, and list the ids.
        """
        return Batch(self._transport, id)

    def set_schedule(
        self, cron: str, image: str, command: Sequence[Argument] = (), inputs: Iterable[Input] | None = None, *,
        time_zone: str | None = None, overlap: bool = False, replace: bool = False, parallel: int | None = None,
        placeholder: str = "{}", **options: Unpack[BatchOptions],
    ) -> Schedule:
        """Store a batch as `submit_batch` describes it, or a task if there are no `inputs`, and run it regularly.

        The option `name` is required, and your earlier schedule of that name is replaced, which the logger "ecs"
        reports. If another key of your team has one, the call raises Conflict, unless you pass `replace=True`.

        `cron` is a text such as "0 3 * * *", in UTC or in a `time_zone` such as "Europe/Berlin". A run is skipped while
        the one before it is unfinished, unless you pass `overlap=True`. The inputs and files are read only once, by
        this call.
        """
        if not options.get("name"):
            raise ValueError('a schedule needs a name, such as name="prices"')
        with contextlib.closing(Submission(image, command, parallel, options, Folders(None))) as submission:
            if inputs is not None:
                submission.read(inputs, placeholder)
            timing = {"cron": cron, "time_zone": time_zone, "overlap": overlap, "replace": replace}
            return self.schedule(options["name"])._store(submission, timing, is_batch=inputs is not None)

    def schedule(self, name: str, *, owner: str | None = None) -> Schedule:
        """Return the schedule that has this name, without a request. Another `owner` needs the role `operate`."""
        return Schedule(self._transport, name, owner)

    def schedules(self, *, owner: str | None = None) -> list[ScheduleStatus]:
        """Return the schedules of your API key or its team. `owner` is as for `stored_images`."""
        return list(map(schedule_status, self._list("/v2/schedules", "schedules", owner)))

    def stored_images(self, *, owner: str | None = None) -> list[StoredImage]:
        """Return the stored images of your API key or its team.

        A key with the role `operate` may name another `owner`, or "*" for all owners.
        """
        return list(map(stored_image, self._list("/v2/images/stored", "images", owner)))

    def remove_image(self, name: str, *, owner: str | None = None) -> None:
        """Remove a stored image, or raise NotFound if there is no such image.

        Tasks and batches that the cluster has already accepted with this image still run. Only an admin may name
        another `owner`.
        """
        query = {"owner": owner} if owner else {}
        self._transport.send(Request("DELETE", "/v2/images/stored", {**query, "name": name}))

    def set_secret(
        self,
        name: str,
        value: str,
        *,
        hosts: Sequence[str] | None = None,
        header: str | None = None,
        basic_user: str | None = None,
    ) -> Secret:
        """Store a secret for your API key or its team, or replace its value. Tasks name it in the option `secrets`.

        The value is text of up to 64 KiB, and is stored as it is. Without `hosts`, tasks get it as a variable, so every
        key of the team can run a program that reads it. If you replace a secret that has hosts, it keeps them,
        provided that the same API key has set them.

        With `hosts`, the value enters no container. The node adds it to a task's HTTPS requests to these hosts, and the
        variable has only a placeholder. Pass either a `header` such as `"Authorization: Bearer {}"`, in which `{}`
        stands for the value, or a `basic_user` whose password the value is.
        """
        return secret_of(self._transport.call(request_to_store(name, value, hosts, header, basic_user)))

    def secrets(self, *, owner: str | None = None) -> list[Secret]:
        """Return the stored secrets of your API key or its team, without their values.

        Only an admin may name another `owner`, or "*" for all owners.
        """
        answer = self._transport.call(Request("GET", "/v2/secrets", {"owner": owner} if owner else {}))
        return [secret_of(record) for record in answer.get("secrets") or ()]

    def remove_secret(self, name: str, *, owner: str | None = None) -> None:
        """Remove a stored secret, or raise NotFound if there is no such secret.

        A running program keeps the value in its variable. If the secret has hosts, requests to them fail from now on.
        Only an admin may name another `owner`.
        """
        self._transport.send(Request("DELETE", secret_path(name), {"owner": owner} if owner else {}))

    def identity(self, owner: str | None = None) -> Identity:
        """Return the issuer, the subject and the public keys of the tokens that the option `identity` gives your tasks.

        Only an admin may name another `owner`.
        """
        return identity_of(self._transport.call(Request("GET", "/v2/identity", {"owner": owner} if owner else {})))

    def _list(self, path: str, member: str, owner: str | None) -> Iterator[dict[str, Any]]:
        query = {"owner": owner} if owner else {}
        while True:
            page = self._transport.call(Request("GET", path, query))
            yield from page.get(member) or ()
            if not page.get("next_cursor"):
                return
            query["cursor"] = page["next_cursor"]

    def _submit(
        self,
        image: str,
        command: Sequence[Argument],
        options: TaskOptions,
        key: str | None,
        attach: bool,
        awaited: bool = False,
    ) -> tuple[Task, dict[str, Any]]:
        headers = {"Content-Type": "application/json", **key_header(key)}
        if attach:
            headers["X-ECS-Attached"] = "true"
        if awaited:
            headers["X-ECS-Awaited"] = "true"
        request = task_request(image, command, options)
        files = Archive(options["files"]) if options.get("files") else None
        if files:
            request["files_digest"] = files.digest
            # Small files go into the request, so that the cluster can repeat an attempt without this program.
            tar = files.compressed(MOST_REQUEST_BYTES) if files.plain else None
            if tar and len(encode({**request, "files_tar": content(tar)})) <= MOST_REQUEST_BYTES:
                request["files_tar"], files = content(tar), None
            else:
                request["await_files"] = True
        body = encode(request)
        if len(body) > MOST_REQUEST_BYTES:  # the node would close the connection before its refusal could be read
            raise ValueError(
                f"the request has {len(body)} bytes, but may have at most 256 KiB: "
                "send large input with the option files, not as stdin, arguments or variables"
            )
        record = self._transport.submit(Request("POST", "/v2/tasks", headers=headers, body=body))
        if options.get("idle") and record.get("warning"):
            # Unlike warnings.warn, this can't become an exception that leaves the sandbox behind.
            logging.getLogger("ecs").warning("the sandbox %s: %s", record["id"], record["warning"])
        return Task(self._transport, record["id"], files, headers["Idempotency-Key"]), record


def _pass_output(task: Task, to: Callable[[Chunk], object]) -> OutputIncomplete | None:
    """Pass on the output until the task has finished, and return the error if a part was missed."""
    with contextlib.closing(task.follow()) as chunks:
        try:
            for chunk in chunks:
                to(chunk)
        except OutputIncomplete as error:
            if error.task != task.id:  # the caller's function has raised it
                raise
            return error
    return None
