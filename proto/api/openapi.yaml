openapi: 3.1.0
info:
  title: ECS, the Ephemeral Container Service
  version: "2"
  license: {name: Apache-2.0, identifier: Apache-2.0}
  description: |
    One call runs one short-lived command in a new container on one node of a cluster and returns its exit code, stdout
    and stderr. Every control node serves every route.

    Errors are `application/problem+json` (RFC 9457); a program should tell errors apart by the field `code`. Every
    response has the header `X-Correlation-ID`, which identifies the request in the logs. If the request has this header
    with at most 64 letters, digits, `.`, `_` and `-`, the response repeats its value. Otherwise the response has a new
    value. A request may also have the header `traceparent` (W3C trace context). A node that exports traces returns its
    own span in the header `traceresponse`.

    Bodies are parsed strictly. Unknown or repeated fields, fields whose name differs in case, data after the document,
    invalid UTF-8 and more than 32 levels of nesting are errors. An error response lists every mistake in the request,
    not only the first.
servers: [{url: /, description: The control node or load balancer that serves this file}]
security: [{basic: []}]
tags:
  - {name: tasks, x-displayName: Tasks, description: 'A task is one command in a new container. Run a task, watch it, and fetch its results.'}
  - {name: sandboxes, x-displayName: Sandboxes, description: 'Run commands, use files and connect to ports in a sandbox. Pause, resume and fork sandboxes.'}
  - {name: batches, x-displayName: Batches, description: 'A batch runs one task for each of many items, and keeps each item''s result.'}
  - {name: schedules, x-displayName: Schedules, description: 'A schedule runs a stored task or batch at certain times.'}
  - {name: images, x-displayName: Images, description: 'Keep your own images in the cluster, and store registry credentials.'}
  - {name: secrets, x-displayName: Secrets, description: 'Store tokens that tasks get as variables, or use without being able to read them.'}
  - {name: identity, x-displayName: Identity, description: 'Tasks prove with OpenID Connect tokens who owns them.'}
  - {name: cluster, x-displayName: Cluster, description: 'List, add and remove nodes, and maintain the cluster.'}
  - {name: service, x-displayName: Keys and service, description: 'Manage API keys, and read logs, metrics and the description of the API.'}
  - {name: v1, x-displayName: Earlier API (v1), description: 'Routes for clients of an earlier service called ECS.'}

paths:
  /v2/tasks:
    post:
      tags: [tasks]
      operationId: submitTask
      summary: Submit a task
      description: |
        The response is 202 with the task as soon as the cluster has stored the task. From then on, the task gets
        exactly one outcome. With the parameter `wait`, the response is 200 with the finished task and its output. If
        the task has not finished within the time in `wait`, the response is 202 with the task's current state. If the
        caller disconnects, the task continues.
      parameters:
        - $ref: '#/components/parameters/wait'
        - $ref: '#/components/parameters/maxInline'
        - $ref: '#/components/parameters/idempotencyKey'
        - $ref: '#/components/parameters/attached'
        - $ref: '#/components/parameters/awaited'
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        description: 'The body may have at most 256 KiB, and must not be compressed.'
        content:
          application/json:
            schema: {$ref: '#/components/schemas/TaskRequest'}
            examples:
              hello:
                summary: Run a command and wait for its result
                value: {image: 'ecs-demo/busybox:1', command: [echo, hello]}
              with_input:
                summary: 'A program that reads standard input, with its own limits and a file to keep'
                value:
                  image: 'ecs-demo/busybox:1'
                  command: [sh, -c, 'cat >/tmp/copy']
                  stdin: some text
                  outputs: [/tmp/copy]
                  resources: {cpu: 0.25, memory: 64MiB}
                  timeouts: {queue: 1m, run: 10s}
                  labels: {from: documentation}
      responses:
        '200': {$ref: '#/components/responses/FinishedTask'}
        '202': {$ref: '#/components/responses/AcceptedTask'}
        '400': {$ref: '#/components/responses/BadTask'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key''s role, one of the key''s quotas or the allowed registries forbid the task (`forbidden`). The field `detail` gives the reason.'}
        '404': {$ref: '#/components/responses/Problem', description: 'The caller has no stored image (`no_image`) or no stored secret (`no_secret`) of a name that the request uses.'}
        '429': {$ref: '#/components/responses/Limited', description: 'The API key or the caller''s IP address sends too many requests (`rate_limited`), too many of the key''s tasks are queued (`quota_exceeded`), or the owner has used its share of the room for results or for undelivered webhook calls (`no_room`).'}
        '409': {$ref: '#/components/responses/Problem', description: 'The `Idempotency-Key` was already used with a different request (`key_conflict`). The request needs a feature that an unfinished upgrade has not enabled yet (`upgrade_pending`). The task asks for a pause at its deadline, and the cluster has no object store (`no_object_store`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '422': {$ref: '#/components/responses/Unschedulable'}
        '503': {$ref: '#/components/responses/Later', description: 'The queue is full (`queue_full`), there is no leader (`no_leader`), or the node is busy (`busy`). After `outcome_unknown` the task may exist, so repeat the request with the same `Idempotency-Key`.'}
    get:
      tags: [tasks]
      operationId: listTasks
      summary: List tasks
      description: 'Lists the caller''s tasks, newest first. An operator can also list the tasks of other keys. A task is listed only if it matches all filters. The service searches only a limited number of tasks for each page, so a short or empty page can still have a `next_cursor`.'
      parameters:
        - name: state
          in: query
          description: 'Lists only tasks in these states. To name several states, repeat the parameter or separate the states by commas. `paused` selects the paused sandboxes. `pending` includes the paused sandboxes too.'
          schema: {type: array, items: {enum: [pending, assigned, running, finished, paused]}}
        - name: label
          in: query
          description: 'Lists only tasks with this label, written as `key=value`, or as `key` for any value. If you repeat the parameter, a task must have all the labels.'
          schema: {type: array, items: {type: string}}
        - name: failed
          in: query
          description: '`true` lists only tasks that have finished, did not exit with 0, and were not cancelled. `false` lists all others.'
          schema: {type: boolean}
        - name: image
          in: query
          description: 'Lists only tasks with this image. A name without a tag or digest matches every tag and digest of the image.'
          schema: {type: string}
        - name: node
          in: query
          description: 'Lists only tasks that have or had an attempt on the node with this name or id. A node that the cluster no longer knows is found only by its id.'
          schema: {type: string}
        - name: batch
          in: query
          description: Lists only tasks that are items of the batch with this id.
          schema: {type: string}
        - name: since
          in: query
          description: Lists only tasks that had not finished before this time.
          schema: {type: string, format: date-time}
        - name: until
          in: query
          description: 'Lists only tasks that were submitted before this time. With `since`, you get the tasks that waited, ran or finished between the two times.'
          schema: {type: string, format: date-time}
        - name: owner
          in: query
          description: 'The API key whose tasks you want to see, or `*` for all keys. You need the role `operate` to see the tasks of other keys.'
          schema: {type: string}
        - name: limit
          in: query
          description: The maximum number of entries on one page.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
        - name: cursor
          in: query
          description: 'To get the next page, pass the `next_cursor` of the previous page.'
          schema: {type: string}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: One page of tasks, without their output
          content:
            application/json:
              schema: {$ref: '#/components/schemas/TaskList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead', description: 'The key has the role `backup`, or `owner` names other keys and the caller lacks the role `operate` (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/tasks/{id}:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [tasks]
      operationId: getTask
      summary: Get or wait for a task
      description: |
        Returns the task. If the request has neither `wait` nor `max_inline`, the response has the first 8 KiB of stdout
        and of stderr.

        The response reflects every change that was completed before the request, whichever control node made the
        change. While the cluster has no leader, you can read only finished tasks. For an unfinished task, the response
        is then 503.
      parameters:
        - $ref: '#/components/parameters/wait'
        - $ref: '#/components/parameters/maxInline'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {$ref: '#/components/responses/FinishedTask'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoTask'}
        '503': {$ref: '#/components/responses/Later'}
    delete:
      tags: [tasks]
      operationId: removeTask
      summary: Delete a finished task
      description: |
        Deletes the task with its output and files, which frees their part of the quota `max_stored`. The cluster also
        forgets the task's idempotency key, so repeating the submission afterwards runs the task again.
        If a backup keeps the space in the object store, the header `X-ECS-Notice` says for how long.
      responses:
        '200':
          description: The task is deleted
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RemovedTask'}
        '400': {$ref: '#/components/responses/BadAction'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoTask'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '409': {$ref: '#/components/responses/Problem', description: 'The task has not finished (`not_finished`), or the task is an item of a batch, and its result can only be deleted together with that batch (`stale`).'}

  /v2/tasks/{id}/cancel:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    post:
      tags: [tasks]
      operationId: cancelTask
      summary: Stop a task
      description: |
        The task's program gets its stop signal, and is killed if it still runs after `timeouts.grace`. A second call
        with another `grace` can only shorten the time that the program has left. Cancelling a finished task changes
        nothing and returns 200 with the task. A paused sandbox ends at once, unless you pass `keep`.
        If a backup keeps the space in the object store, the header `X-ECS-Notice` says for how long.
      parameters:
        - {name: grace, in: query, description: 'How long the program may run after its stop signal, at most 1h. This value replaces the task''s `timeouts.grace`. 0s kills the program at once. Whatever the value, the program is killed at the latest when the task''s `timeouts.run` and `timeouts.grace` are over.', schema: {$ref: '#/components/schemas/Duration'}}
        - {name: keep, in: query, description: 'For the clean-up of a client. `paused` keeps a sandbox that is paused for any cause, is being paused, or has not started since its resume. `resumed` also keeps one that runs again after a requested pause. A resumed sandbox that is kept is paused again. If the sandbox was kept, the response comes at once, and its task is neither finished nor `stopping`.', schema: {enum: [paused, resumed]}}
        - $ref: '#/components/parameters/wait'
        - $ref: '#/components/parameters/maxInline'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {$ref: '#/components/responses/FinishedTask'}
        '202': {$ref: '#/components/responses/AcceptedTask'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoTask'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/network:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [tasks]
      operationId: getNetwork
      summary: Show the allowed and refused hosts of a task
      description: |
        Returns the task's network mode, its egress allowlist, and the hosts that the task was not allowed to reach. The
        task may be in any state. The refused hosts come from the agent while the task runs, and from the task's result
        afterwards. A task that waits or is paused has no refused hosts.
      parameters:
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The task's network mode, allowlist and refused hosts
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Network'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoTask'}
        '503': {$ref: '#/components/responses/Later'}
    put:
      tags: [tasks]
      operationId: setNetwork
      summary: Replace the allowlist of a task
      description: |
        Replaces `allow_hosts` of an unfinished task that has the network `hosts`, even while the task waits or is
        paused. The response comes when no program of the task can use the old list any more, and the connections that
        the new list forbids are closed. Retries, resumes, moves and later forks use the new list.

        Only the task's key or team may change the list, and only within the quotas of that key or team. An empty list
        is always allowed. If the task's machine has not confirmed the list after 10 s, the response is 503. The old
        list may then still be in use. The machine gets the new list as soon as the machine is reachable. The request is
        safe to repeat.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [allow_hosts]
              properties:
                allow_hosts: {type: array, maxItems: 1000, items: {type: string}, description: 'The new egress allowlist, whose entries are written as in a `TaskRequest`. An empty list blocks all hosts.'}
            examples:
              one_site: {value: {allow_hosts: [example.com]}}
      responses:
        '200':
          description: The task's network settings. They have the new allowlist, unless a later request has already replaced it.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Network'}
        '400': {$ref: '#/components/responses/Problem', description: 'The body is not one JSON document (`bad_request`), or the list is missing or wrong (`invalid_task`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key has none of the roles `run`, `operate` and `admin`, or the allowlist allows more than the key''s quotas do (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoTask'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The task has the network `none` or `egress` (`no_host_list`) or has finished (`not_running`). Or the owner''s waiting or saved tasks use so much space that a longer allowlist cannot be stored (`too_many`).'}
        '413': {$ref: '#/components/responses/Problem', description: 'The body has more than 1 MiB (`too_large`).'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/deadline:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    post:
      tags: [tasks]
      operationId: setDeadline
      summary: Move the deadline of a task
      description: |
        Sets the time at which an unfinished task is stopped with the outcome `deadline_exceeded`. The new deadline
        replaces the deadline that `timeouts.total` has set, and may be earlier or later. A later deadline must be
        within the task's `timeouts.run`, which counts from the task's start and never changes. It must also be within
        the key's quota on run time. Only the task's key or team may move the deadline.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [in]
              properties:
                in: {$ref: '#/components/schemas/Duration', description: 'The time from now until the new deadline, at most 168h'}
            examples:
              two_minutes: {value: {in: 2m}}
      responses:
        '200':
          description: The task with its new `deadline`
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Task'}
        '400': {$ref: '#/components/responses/Problem', description: 'The body is not one JSON document (`bad_request`), or `in` is wrong or beyond the task''s timeout (`invalid_task`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key has none of the roles `run`, `operate` and `admin`, or the deadline is beyond the key''s quota on run time (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoTask'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The task has finished or is being stopped (`not_running`), the task is paused (`paused`), or the upgrade of the cluster is not finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/output:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [tasks]
      operationId: getOutput
      summary: Read stdout or stderr
      description: |
        Returns the task's stdout or stderr, exactly as the program wrote it. For an unfinished task, the response
        has the output so far. With `follow`, the response continues with new output until the task has finished. The
        headers with the size, hash and truncation then come as HTTP trailers. The transfer is interrupted if the task is
        retried after some bytes were sent.

        If the stream is truncated, the response is 409, or is interrupted if it has begun. The exceptions are `HEAD`, a
        request with `X-ECS-Partial`, and a `Range` that ends within the kept bytes or comes with `If-Range`.

        To continue an interrupted download, ask any control node for the rest with `Range: bytes=N-`, and with the
        response's `ETag` in `If-Range`. Retry after a 503, because the node or the object store may be back soon. After
        a 410 the output is gone for good. A control node checks the SHA-256 of the output only if the request has no
        `Range`. If the hash is wrong, the control node ends the response before the last bytes. If you fetch the output
        in ranges, compare its hash with `X-ECS-SHA256` yourself.
      parameters:
        - name: stream
          in: query
          description: The stream to read.
          schema: {enum: [stdout, stderr], default: stdout}
        - name: attempt
          in: query
          description: |
            The number of the attempt to read, instead of the last one. An earlier attempt is read like a finished task.
            The response is 404 if the task has no such attempt, and 410 if its output is gone. It cannot be used with `follow`.
          schema: {type: integer, minimum: 1}
        - name: follow
          in: query
          description: Keeps the response open until the task has finished.
          schema: {enum: ['true', 'false'], default: 'false'}
        - name: offset
          in: query
          description: 'How many bytes to leave out at the beginning of the stream. This works for an unfinished task too, but cannot be combined with `follow` or `Range`.'
          schema: {type: integer, minimum: 0, default: 0}
        - name: Range
          in: header
          description: 'The range of bytes to return. You can request only one range, and only from a finished task.'
          schema: {type: string, examples: ['bytes=8192-']}
        - $ref: '#/components/parameters/partial'
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The bytes of the stream
          headers: &streamHeaders
            X-ECS-Bytes: {description: The number of bytes that the program wrote, schema: {type: integer}}
            X-ECS-Kept: {description: The number of written bytes that the cluster has kept, schema: {type: integer}}
            X-ECS-SHA256: {description: 'The SHA-256 of the kept bytes, in hexadecimal', schema: {type: string}}
            X-ECS-Truncated: {description: 'This header is set if the cluster has kept less than the program wrote. Its form is `stdout=<bytes written>`.', schema: {type: string}}
            X-ECS-Gap: {description: 'The positions of the first and the last missing byte of a truncated stream, such as `1048576-2999999`. The output after the gap is in the stream''s field `tail` in the task.', schema: {type: string}}
          content: {application/octet-stream: {}}
        '206':
          description: The requested range of bytes
          headers: *streamHeaders
          content: {application/octet-stream: {}}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoTask'}
        '409': {$ref: '#/components/responses/Problem', description: 'The program wrote more than the cluster has kept (`output_truncated`).'}
        '410': {$ref: '#/components/responses/OutputLost'}
        '416': {$ref: '#/components/responses/BadRange'}
        '503': {$ref: '#/components/responses/Later', description: 'The node that holds the output does not respond (`unreachable`), or the object store fails (`store_unavailable`). There is no leader (`no_leader`), the node is busy (`busy`), or the request was not completed in time (`outcome_unknown`).'}

  /v2/tasks/{id}/outputs:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [tasks]
      operationId: getOutputs
      summary: Fetch result files
      description: |
        Returns the files that a finished task has kept through its field `outputs`, as one tar archive. You can fetch
        the whole archive or one range of it. The names in the archive are the paths of `outputs` without the leading
        slash. The archive has files, directories, symbolic links and hard links, with the mode and the numeric owner
        that they had in the container. Devices and pipes are left out. The content comes from the task's program, so do
        not trust it. Extract the archive with a tool that follows no link out of the target directory, such as
        `ecsctl tasks cp`. You can continue an interrupted download in the same way as for `GET /v2/tasks/{id}/output`.

        The response is 409 `not_finished` until the task has finished. It is 404 `no_outputs` if the task requested no
        files or its program never ran. It is 410 `output_lost` if the files could not be kept, or were lost with the
        node that had them.
      parameters:
        - name: Range
          in: header
          description: The range of bytes to return. You can request only one range.
          schema: {type: string, examples: ['bytes=8192-']}
        - $ref: '#/components/parameters/partial'
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The tar archive
          headers: &tarHeaders
            X-ECS-Bytes: {description: The size of the tar archive in bytes, schema: {type: integer}}
            X-ECS-Kept: {description: 'The size of the tar archive in bytes, as in `X-ECS-Bytes`', schema: {type: integer}}
            X-ECS-SHA256: {description: 'The SHA-256 of the tar archive, in hexadecimal', schema: {type: string}}
            X-ECS-Truncated: {description: 'This header is set if some files did not fit into the archive. Its form is `outputs=<bytes kept>`.', schema: {type: string}}
          content: {application/x-tar: {}}
        '206':
          description: The requested range of bytes
          headers: *tarHeaders
          content: {application/x-tar: {}}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/Problem', description: 'There is no such task (`not_found`). Or the task requested no files, or its program never ran (`no_outputs`).'}
        '409': {$ref: '#/components/responses/Problem', description: 'The task has not finished, so its files are not collected yet (`not_finished`). Or files did not fit, or a sandbox''s `rollback` is unreported (`output_truncated`).'}
        '410': {$ref: '#/components/responses/Problem', description: 'The files could not be kept, or were lost with their node (`output_lost`).'}
        '416': {$ref: '#/components/responses/BadRange'}
        '503': {$ref: '#/components/responses/Later', description: 'The node that holds the output does not respond (`unreachable`), or the object store fails (`store_unavailable`). There is no leader (`no_leader`), the node is busy (`busy`), or the request was not completed in time (`outcome_unknown`).'}

  /v2/tasks/{id}/files:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    put:
      tags: [tasks]
      operationId: sendFiles
      summary: Send files to a task
      description: |
        Sends a tar archive to a task that was submitted with `await_files`. The task's program starts once the archive
        has arrived. For example, `tar c src | curl -T - .../v2/tasks/{id}/files` creates `/src` in the container. The
        archive is plain or compressed with gzip, and may have up to 4 GiB and 1,048,576 entries. The archive goes to
        the task's node at once. If the cluster has an object store, the cluster also keeps the archive there for later
        attempts, and the response has `files_stored`. If the object store fails, the task still gets its files, but the
        response lacks `files_stored`.

        The names in the archive are relative to the container's root directory, and must not be in /proc, /sys or
        /.ecs. The archive may have files, directories, symbolic links and hard links. The entries keep their modes,
        except for the set-user-ID and set-group-ID bits, and only directories keep the sticky bit. The entries belong
        to the program's user. An existing directory keeps its mode and owner, and an existing file is replaced. The
        entry of a file may have the PAX record `ECS.name`. If the entry's path is a directory in the container, the
        file is then put into that directory under the name in the record, as `docker cp` does.

        The response comes when all files have arrived. You can send the files as soon as the task is accepted. Before
        the service reads the body, it waits up to 50 s until the task has a node and its image. If that takes longer,
        the response is 503 `not_ready`, and you must repeat the request. After a broken connection, you must also
        repeat the whole request. If the node has no space for the files now, the response is 503 with `Retry-After`,
        and you can repeat the request later. An attempt ends as `start_failed` if no data arrives for a minute, or if
        the files are not complete within an hour. The time spent waiting for files does not count as run time.

        Without `files_stored`, you must send the files again for every later attempt. `GET /v2/tasks/{id}/events`
        reports the start of each attempt. If the task no longer waits for files, the response is 409 `stale`, unless
        the task has `files_stored`. In that case the request succeeds. Such a repeated request must have the same files
        as the first, because an attempt may get either archive, and the stored archive is never replaced.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content: {application/x-tar: {}, application/gzip: {}}
      responses:
        '200': {description: 'The files have arrived, and the program starts', content: {application/json: {schema: {$ref: '#/components/schemas/Task'}}}}
        '400': {$ref: '#/components/responses/Problem', description: 'The task was not submitted with `await_files`, or the tar is incomplete or not valid (`bad_request`, `invalid_task`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoTask'}
        '409': {$ref: '#/components/responses/Problem', description: 'The task does not wait for files any more (`stale`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later', description: 'The task still waits for a node or its image, so send the files again (`not_ready`). There is no leader (`no_leader`), the node is busy (`busy`), or the request was not completed in time (`outcome_unknown`).'}

  /v2/tasks/{id}/events:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [tasks]
      operationId: watchTask
      summary: Watch a task
      description: |
        The response is a stream of server-sent events. A `state` event has a `Task` without its output, and an `output`
        event has an `OutputEvent`. The pieces of stdout arrive in order, and so do the pieces of stderr. The output of
        a new attempt starts again at offset 0. The last event is the state of the finished task. The service also sends
        a comment line every 15 s.

        To continue after an interruption, send the id of the last event that you have received in `Last-Event-ID`. If
        no more events will follow, the response is 204. With `X-ECS-Attached`, an `output` event may start at an offset
        beyond the end of the previous event. The output between the two events is then missing.
      parameters:
        - $ref: '#/components/parameters/attached'
        - name: Last-Event-ID
          in: header
          description: The id of the last event that the caller has received. The stream continues after that event.
          schema: {type: string}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The stream of events
          content:
            text/event-stream:
              schema: {type: string}
        '204': {description: 'The caller has already received the last event, which is the state of the finished task'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoTask'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/attach:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [tasks]
      operationId: attachTask
      summary: Attach over a WebSocket
      description: |
        Delivers live output, and sends input to a program with `open_stdin` or `tty`. Any control node can serve the
        WebSocket, whose subprotocol is `attach.v2.ecs`. If the task is still waiting, the connection stays open until
        the task starts. For a finished task, the service sends the output, and then the message `exit`. If output is
        missing (see `X-ECS-Attached`), the message `gap` has the offset at which the output continues.

        Every message is binary, and its first byte is the channel:

        | channel | from | carries |
        |---|---|---|
        | 0 | caller | bytes for standard input, at most 32 KiB |
        | 1, 2 | service | bytes of stdout, stderr |
        | 3 | both | one JSON object, below |

        On channel 3, the caller sends one of `{"resize":{"rows":24,"cols":80}}`, `{"signal":"INT"}` and
        `{"close_stdin":true}`. The service sends an `AttachMessage` with one of the fields `state`, `attempt`, `stdin`,
        `error` and `exit`. `state` has the state of an unfinished task, and says why the task waits. `attempt` is the
        number of the attempt whose output follows. The output of a new attempt starts again at offset 0. `exit` has the
        finished task without its output, and is always the last message, after all output.

        A writer is a caller that sends input, and the parameter `writer` identifies it across connections.
        `stdin.taken` says how many of this writer's bytes were written to the program's standard input. The writer may
        send at most 256 KiB more than that number. Resizes and signals are delivered even if the program does not read
        its input. After the service has sent `stdin.closed`, it discards any more input. A new attempt gets the input
        that no earlier attempt has taken. If the writer has closed the input, the new attempt gets the end of the input
        too.

        The service pings every 20 s and disconnects a caller that does not respond. The service closes the WebSocket
        with the code 1000 after `exit`, with 1008 after a protocol error of the caller, with 1012 when this control
        node stops, and with 1013 when this control node can't continue. After 1012, 1013 and any broken connection,
        reconnect to another node with the same `writer` and pass the offsets reached so far in the query. Send all
        input from the offset in the parameter `stdin` on, and none of the input before that offset. No byte is then
        lost or duplicated in either direction.
      parameters:
        - $ref: '#/components/parameters/attached'
        - {name: attempt, in: query, description: 'The attempt that the offsets refer to. The default is the current attempt.', schema: {type: integer, minimum: 0}}
        - {name: stdout, in: query, description: How many bytes of stdout the caller already has, schema: {type: integer, minimum: 0, default: 0}}
        - {name: stderr, in: query, description: How many bytes of stderr the caller already has, schema: {type: integer, minimum: 0, default: 0}}
        - {name: stdin, in: query, description: 'The offset of the first byte of input that the caller sends on this connection. The offset counts all input of this writer, including the input on earlier connections.', schema: {type: integer, minimum: 0, default: 0}}
        - {name: writer, in: query, description: 'A name of your choice that identifies the sender of the input across connections. By default, the connection counts as a new writer.', schema: {type: string, maxLength: 64, pattern: '^[A-Za-z0-9._-]+$'}}
        - $ref: '#/components/parameters/cid'
      responses:
        '101':
          description: The WebSocket is open, and is attached to the task
          content:
            application/json:
              schema: {$ref: '#/components/schemas/AttachMessage'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '429': {$ref: '#/components/responses/Limited'}
        '403':
          description: The key's role may not attach (`forbidden`), or the Origin header names a web page of another site.
          x-role: run
          content:
            application/problem+json:
              schema: {$ref: '#/components/schemas/Problem'}
            text/plain:
              schema: {type: string}
        '404': {$ref: '#/components/responses/NoTask'}
        '426': {description: The request is not a WebSocket handshake}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/exec:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    post:
      tags: [sandboxes]
      operationId: runCommand
      summary: Run a command
      description: |
        Starts a command in a task that was submitted with `exec` or `idle`. The command shares the task's files,
        limits, network and isolation. With `wait`, the response is 200 with the command's exit code and the last MiB of
        stdout and of stderr. The response is 202 if the time in `wait` is over before the command ends, or if the
        control node shuts down. If the caller disconnects, the command continues.

        If a request has the `name` of an earlier command, any control node returns that command and does not start a
        second one. So give every command a name, or an `Idempotency-Key`, and repeat the request after a broken
        connection or a 503. A task runs at most 256 commands at once, and remembers its last 10,000 commands.

        The following rules hold for all calls on commands, files and ports. Only the task's key or team may make these
        calls. The calls work while the cluster has no leader. A call waits up to 20 s for a task that has not started,
        and up to 10 s for an agent that restarts. A call ends when the task finishes. If the task does not start in
        time, the call gets 503 `not_ready` with the reason. That response comes after only 2 s if other sandboxes
        occupy the cluster's capacity and no machine can be added.
      parameters:
        - $ref: '#/components/parameters/commandWait'
        - {name: Idempotency-Key, in: header, description: 'If the body has no `name`, the command''s name is derived from this idempotency key.', schema: {type: string, minLength: 1, maxLength: 255}}
        - name: X-ECS-Repeated-After
          in: header
          description: |
            When you repeat a request, set this header to the time since the first try that got no clear response, such
            as `1500ms`. A sandbox forgets the names of its commands when it is paused or moved. If the sandbox was
            paused or moved within that time, the request starts nothing. The response is then the error `restarted`,
            unless the sandbox's new container already has the command.
          schema: {type: string}
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        description: 'The body may have at most 16 MiB, and must not be compressed.'
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ExecRequest'}
            examples:
              hello:
                summary: Run a command and wait for its result
                value: {command: [echo, hello]}
              background:
                summary: Start a command that reads input
                value: {command: [cat], name: copier, open_stdin: true}
      responses:
        '200': {$ref: '#/components/responses/Command'}
        '202': {$ref: '#/components/responses/Command', description: 'The command, which is still running'}
        '400': {$ref: '#/components/responses/Problem', description: 'The body is not one JSON document, a parameter is wrong, or the container has no such user or directory (`bad_request`). Or fields of the body are wrong, and `errors` names each wrong field (`invalid_task`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoTask'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The task has finished (`not_running`), is paused (`paused`), was paused or moved during the call (`restarted`), has lost processes or changes since the last call (`rolled_back`), has a start command that has failed (`start_command_failed`), accepts no commands (`no_exec`), or has too many commands or processes (`too_many`). The name belongs to another command (`key_conflict`), or the container cannot run anything as this user (`permission_denied`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '422': {$ref: '#/components/responses/Problem', description: 'The program does not exist (`no_program`), or cannot be executed (`not_executable`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}
    get:
      tags: [sandboxes]
      operationId: listCommands
      summary: List running commands
      description: |
        Lists the commands that are running in the task, oldest first and without their output. The list does not
        include the task's own program.
      parameters:
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {description: 'The running commands', content: {application/json: {schema: {$ref: '#/components/schemas/ExecList'}}}}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoTask'}
        '409': {$ref: '#/components/responses/NotRunning'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/exec/{name}:
    parameters: [{$ref: '#/components/parameters/taskID'}, {$ref: '#/components/parameters/commandName'}]
    get:
      tags: [sandboxes]
      operationId: getCommand
      summary: Get a command
      description: |
        Returns a command with the last MiB of its stdout and of its stderr. The task keeps less output for each command
        while many commands write a lot, and drops the output of old commands to make space for new output. This call
        does not slow the command down, so output can be overwritten before you read it.
      parameters:
        - $ref: '#/components/parameters/commandWait'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {$ref: '#/components/responses/Command'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoCommand'}
        '409': {$ref: '#/components/responses/NotRunning'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/exec/{name}/output:
    parameters: [{$ref: '#/components/parameters/taskID'}, {$ref: '#/components/parameters/commandName'}]
    get:
      tags: [sandboxes]
      operationId: followCommand
      summary: Follow the output of a command
      description: |
        The response has one `ExecEvent` in each line, as the output appears. The last line has the field `exit` or
        `error`. The service sends the line `{}` every 15 s, so that proxies keep the connection open.

        If the caller reads more slowly than the command writes, the command waits for the caller. A caller that reads
        nothing for two minutes is disconnected. While no caller reads, new output overwrites old output, unless the
        command was started with `await_reader`. If output was overwritten, the next piece has an offset beyond the end
        of the previous piece, and the transfer is interrupted after the line with `exit`. After a broken connection, or an `error` with the status 503, repeat the request at any
        control node, and pass the offsets that you have reached in `stdout` and `stderr`.
      parameters:
        - {name: stdout, in: query, description: How many bytes of stdout the caller already has, schema: {type: integer, minimum: 0, default: 0}}
        - {name: stderr, in: query, description: How many bytes of stderr the caller already has, schema: {type: integer, minimum: 0, default: 0}}
        - {name: reader, in: query, description: 'A name of your choice that identifies the caller across its connections. When a call arrives with the same name as an earlier call, the command stops waiting for the earlier call, whose connection may have broken unnoticed.', schema: {type: string, maxLength: 64, pattern: '^[A-Za-z0-9._-]+$'}}
        - {name: X-ECS-Warning-Events, in: header, description: 'With the value `true`, the response also has events with the field `warning`.', schema: {type: string}}
        - $ref: '#/components/parameters/partial'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {description: 'The command''s output, as one event in each line', content: {application/x-ndjson: {schema: {$ref: '#/components/schemas/ExecEvent'}}}}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoCommand'}
        '409': {$ref: '#/components/responses/NotRunning'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/exec/{name}/input:
    parameters: [{$ref: '#/components/parameters/taskID'}, {$ref: '#/components/parameters/commandName'}]
    post:
      tags: [sandboxes]
      operationId: sendInput
      summary: Send input to a command
      description: |
        Writes the request's body to the standard input of a command that was started with `open_stdin`. The service
        responds only when it has written the whole body. If the command does not read its input, the request therefore
        blocks until the command does.
      parameters:
        - {name: offset, in: query, description: 'How many bytes of input earlier calls have sent. With this parameter, a repeated request writes nothing twice. Without it, the body is appended to the input.', schema: {type: integer, minimum: 0}}
        - {name: close, in: query, description: Closes the command's standard input after the body has been written., schema: {enum: ['true', 'false'], default: 'false'}}
        - $ref: '#/components/parameters/cid'
      requestBody:
        description: 'The body may have any number of bytes. The upload must not stall for more than 30 s.'
        content: {application/octet-stream: {}}
      responses:
        '200': {description: 'The input is written', content: {application/json: {schema: {$ref: '#/components/schemas/ExecInput'}}}}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoCommand'}
        '409': {$ref: '#/components/responses/Problem', description: 'The command accepts no more input (`input_closed`). The task has finished (`not_running`), is paused (`paused`), was paused or moved during the call (`restarted`), has lost processes or changes since the last call (`rolled_back`), has a start command that has failed (`start_command_failed`), accepts no commands (`no_exec`), or has too many calls in progress (`too_many`).'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/exec/{name}/signal:
    parameters: [{$ref: '#/components/parameters/taskID'}, {$ref: '#/components/parameters/commandName'}]
    post:
      tags: [sandboxes]
      operationId: signalCommand
      summary: Signal a command
      description: |
        Sends a signal to the process group of a running command.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/SignalRequest'}
            examples:
              term:
                summary: Ask it to end
                value: {signal: TERM}
      responses:
        '204': {description: The signal is sent}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoCommand'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/NotRunning'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/exec/{name}/resize:
    parameters: [{$ref: '#/components/parameters/taskID'}, {$ref: '#/components/parameters/commandName'}]
    post:
      tags: [sandboxes]
      operationId: resizeCommand
      summary: Resize a terminal
      description: |
        Sets the size of the terminal of a running command with `tty`.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ResizeRequest'}
            examples:
              wide:
                summary: A wide terminal
                value: {rows: 40, cols: 132}
      responses:
        '204': {description: The terminal has the new size}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoCommand'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/NotRunning'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/code:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    post:
      tags: [sandboxes]
      operationId: runCode
      summary: Run code
      description: |
        Runs code as a notebook does: variables last from call to call, and charts and tables come back as results. The
        image needs Python 3.8 or later. If the code raises an exception, the response is still 200, and describes the
        exception.

        If the caller disconnects, the code is interrupted. After a broken connection or the errors `unreachable`,
        `call_incomplete` and `interpreter_failed`, the code may have run, and a repeated request would run the code again.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        description: 'The body may have at most 16 MiB, and must not be compressed.'
        content:
          application/json:
            schema: {$ref: '#/components/schemas/CodeRequest'}
            examples:
              product:
                summary: A variable and an expression
                value: {code: x = 6; x * 7}
      responses:
        '200': {description: 'The code has ended', content: {application/json: {schema: {$ref: '#/components/schemas/CodeResult'}}}}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/Problem', description: 'The caller has no such task (`not_found`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/NotRunning'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '422': {$ref: '#/components/responses/Problem', description: 'The image has no Python (`no_program`), or the interpreter cannot start (`not_executable`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/code/{context}:
    parameters:
      - $ref: '#/components/parameters/taskID'
      - {name: context, in: path, required: true, description: 'The name of the context, such as `python`', schema: {type: string}}
    delete:
      tags: [sandboxes]
      operationId: removeCodeContext
      summary: Remove an interpreter context
      description: |
        A context is the interpreter process that keeps the variables of `POST /v2/tasks/{id}/code`. This call ends a
        context with its variables and processes, even while the context runs code. The next call that runs code with
        the same context name creates a new context.
      parameters:
        - $ref: '#/components/parameters/cid'
      responses:
        '204': {description: 'The context is gone, or did not exist'}
        '400': {$ref: '#/components/responses/Problem', description: 'The name of the context is not valid (`bad_request`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/Problem', description: 'The caller has no such task (`not_found`).'}
        '409': {$ref: '#/components/responses/NotRunning'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/processes:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [sandboxes]
      operationId: listProcesses
      summary: List processes
      description: |
        Lists all processes of the task, including those that commands have left in the background. The call works even
        if the task has used up its memory or its process ids. Process 1 belongs to ECS, and is left out. If the
        container was started by an earlier release of ECS that lacks this call, the response is 400.
      parameters:
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {description: The task's processes, content: {application/json: {schema: {$ref: '#/components/schemas/ProcessList'}}}}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoTask'}
        '409': {$ref: '#/components/responses/NotRunning'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/processes/{pid}/signal:
    parameters:
      - $ref: '#/components/parameters/taskID'
      - {name: pid, in: path, required: true, description: 'The id of a process, the id of a process group with a minus sign, or -1 for all processes', schema: {type: integer}}
    post:
      tags: [sandboxes]
      operationId: signalProcess
      summary: Signal processes
      description: |
        Sends a signal to one process, to a process group or to all processes of the task, whichever user they belong
        to. The call works even if the task has used up its memory or its process ids. A sandbox keeps running and keeps
        its files, even if all its processes end. A task with a program of its own ends if the signal ends that program.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/SignalRequest'}
            examples:
              term:
                summary: Ask it to end
                value: {signal: TERM}
      responses:
        '204': {description: The signal is sent}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/Problem', description: 'The caller has no such task, or the task has no such process or group (`not_found`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/NotRunning'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/file:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [sandboxes]
      operationId: readFile
      summary: Read a file
      description: |
        Returns the content of a regular file in the task's container. Symbolic links are followed. If reading fails
        midway, the service aborts the connection.
      parameters:
        - $ref: '#/components/parameters/filePath'
        - $ref: '#/components/parameters/fileUser'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {description: 'The content of the file', content: {application/octet-stream: {}}}
        '400': {$ref: '#/components/responses/BadFile'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoPath'}
        '409': {$ref: '#/components/responses/NoAccess'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}
    put:
      tags: [sandboxes]
      operationId: writeFile
      summary: Write a file
      description: |
        Creates or overwrites a regular file in the task's container, and creates any missing parent directories.
        Symbolic links are followed. After a broken connection, only a part of the file may have been written, so repeat
        the whole request.
      parameters:
        - $ref: '#/components/parameters/filePath'
        - $ref: '#/components/parameters/fileUser'
        - {name: mode, in: query, description: 'Permission bits in octal, from 0001 to 0777. By default a new file gets 0644, and an existing file keeps its mode.', schema: {type: string, examples: ['0755']}}
        - $ref: '#/components/parameters/cid'
      requestBody:
        description: 'The body may have any number of bytes. The upload must not stall for more than 30 s.'
        content: {application/octet-stream: {}}
      responses:
        '200': {description: 'The description of the file that was written', content: {application/json: {schema: {$ref: '#/components/schemas/FileEntry'}}}}
        '400': {$ref: '#/components/responses/BadFile'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoPath'}
        '409': {$ref: '#/components/responses/NoAccess'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}
        '507': {$ref: '#/components/responses/NoSpace'}
    delete:
      tags: [sandboxes]
      operationId: removeFile
      summary: Remove a file or directory
      description: |
        Removes a file, or a directory with everything in it. The call also succeeds if the path does not exist.
      parameters:
        - $ref: '#/components/parameters/filePath'
        - $ref: '#/components/parameters/fileUser'
        - $ref: '#/components/parameters/cid'
      responses:
        '204': {description: The path does not exist any more}
        '400': {$ref: '#/components/responses/BadFile'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoPath'}
        '409': {$ref: '#/components/responses/NoAccess'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/stat:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [sandboxes]
      operationId: statFile
      summary: Describe a file
      description: |
        Returns the type, size, mode and owner of a file. If the path is a symbolic link, the response describes the
        link, and not its target.
      parameters:
        - $ref: '#/components/parameters/filePath'
        - $ref: '#/components/parameters/fileUser'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {description: 'The description of the file', content: {application/json: {schema: {$ref: '#/components/schemas/FileEntry'}}}}
        '400': {$ref: '#/components/responses/BadFile'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoPath'}
        '409': {$ref: '#/components/responses/NoAccess'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/directory:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [sandboxes]
      operationId: listDirectory
      summary: List a directory
      description: |
        Lists the entries of a directory, sorted by path. If the requested path is a symbolic link, the link is
        followed. Links inside the directory are not followed. The request is refused if the list would have more than
        100,000 entries or 32 MiB.
      parameters:
        - $ref: '#/components/parameters/filePath'
        - $ref: '#/components/parameters/fileUser'
        - {name: depth, in: query, description: How many levels of directories are listed., schema: {type: integer, minimum: 1, maximum: 1000, default: 1}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {description: 'The entries of the directory', content: {application/json: {schema: {$ref: '#/components/schemas/FileList'}}}}
        '400': {$ref: '#/components/responses/BadFile'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoPath'}
        '409': {$ref: '#/components/responses/NoAccess'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/archive:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [sandboxes]
      operationId: packFiles
      summary: Fetch files as a tar
      description: |
        Returns a file or directory as a tar archive. The names in the archive begin with the last element of the path.
        If packing fails midway, the service aborts the connection. The content comes from the task, so do not trust it.
        Extract the archive with a tool that follows no link out of the target directory, such as `ecsctl cp`.
      parameters:
        - $ref: '#/components/parameters/filePath'
        - $ref: '#/components/parameters/fileUser'
        - {name: follow, in: query, description: 'If the requested path is a symbolic link, packs the link''s target. Links inside a directory are never followed.', schema: {enum: ['true', 'false'], default: 'false'}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {description: 'The tar archive', content: {application/octet-stream: {}}}
        '400': {$ref: '#/components/responses/BadFile'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoPath'}
        '409': {$ref: '#/components/responses/NoAccess'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}
    put:
      tags: [sandboxes]
      operationId: unpackFiles
      summary: Send files as a tar
      description: |
        Unpacks the files, directories and links of a tar archive into the directory at `path`. That directory is
        created if it is missing. The unpacked entries keep their modes and times, and belong to the user in the
        parameter `user`.
      parameters:
        - $ref: '#/components/parameters/filePath'
        - $ref: '#/components/parameters/fileUser'
        - $ref: '#/components/parameters/cid'
      requestBody:
        description: 'The body is an uncompressed tar archive of any size. The upload must not stall for more than 30 s.'
        content: {application/x-tar: {}}
      responses:
        '204': {description: The files are unpacked}
        '400': {$ref: '#/components/responses/BadFile'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoPath'}
        '409': {$ref: '#/components/responses/NoAccess'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}
        '507': {$ref: '#/components/responses/NoSpace'}

  /v2/tasks/{id}/ports/{port}:
    parameters: [{$ref: '#/components/parameters/taskID'}, {$ref: '#/components/parameters/port'}]
    get:
      tags: [sandboxes]
      operationId: connectPort
      summary: Connect to a port
      description: |
        Opens a WebSocket that is connected to a TCP port at the container's loopback address. This also works in a task
        without a network.

        Every WebSocket message is binary, and carries bytes of the TCP connection. An empty message means that its
        sender has no more bytes to send. When both sides have sent an empty message, the service closes the WebSocket
        with the code 1000. If the WebSocket ends without an empty message from the service, the connection has broken,
        and cannot be resumed. The service also ends the connection if one side accepts no bytes for two minutes. The
        service sends no pings.

        Send an empty message before you close the WebSocket. Otherwise the program's connection is reset, and your last
        bytes may be lost.
      parameters:
        - $ref: '#/components/parameters/cid'
      responses:
        '101': {description: 'The WebSocket is open, and is connected to the port'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {description: 'The key''s role may not connect (`forbidden`), or the Origin header names a web page of another site.', x-role: run, content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}, text/plain: {schema: {type: string}}}}
        '404': {$ref: '#/components/responses/NoTask'}
        '409': {$ref: '#/components/responses/Problem', description: 'Nothing listens at the port (`port_closed`). The task has finished (`not_running`), is paused (`paused`), was paused or moved during the call (`restarted`), has lost processes or changes since the last call (`rolled_back`), has a start command that has failed (`start_command_failed`), accepts no commands (`no_exec`), or has too many calls in progress (`too_many`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/ports/{port}/link:
    parameters: [{$ref: '#/components/parameters/taskID'}, {$ref: '#/components/parameters/port'}]
    post:
      tags: [sandboxes]
      operationId: linkPort
      summary: Get a link to a web server
      description: |
        Returns a link to the HTTP server at a port of the container's loopback address. The task needs no network, and
        the server need not run yet. The link works in browsers and in programs, for anybody who has it, until the link
        expires. The link also stops working if the task's links are revoked, or if the API key that created the link is
        revoked. A link that is made with the credential of a login expires with it at the latest. WebSockets and streamed
        responses work too.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: false
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PortLinkRequest'}
            examples:
              day:
                summary: A link for one day
                value: {expires_in: 24h}
      responses:
        '200':
          description: The link to the server
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PortLink'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoTask'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The task has finished (`not_running`) or accepts no connections (`no_exec`), or the cluster has no domain for ports that the caller could use (`no_port_domain`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/links:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    delete:
      tags: [sandboxes]
      operationId: revokeLinks
      summary: Revoke the links to a task's ports
      description: |
        Revokes all links to all ports of the task, whichever API key has created them. The links' cookies stop working,
        and their open connections are closed. E2B's traffic access tokens and signed file URLs are revoked too. Links that
        you create afterwards work, and public ports stay open. The task may be paused. Operators can revoke the links
        of any task.
      parameters:
        - $ref: '#/components/parameters/cid'
      responses:
        '204': {description: The links are revoked}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoTask'}
        '409': {$ref: '#/components/responses/Problem', description: 'The upgrade of the cluster has not been finalized (`upgrade_pending`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/pause:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    post:
      tags: [sandboxes]
      operationId: pauseTask
      summary: Pause a sandbox
      description: |
        Saves the files of a sandbox in the object store, and frees the sandbox's CPU and memory. **All processes of the
        sandbox end**, unlike with `docker pause`. The task keeps its id, and has the state `pending` and the field
        `paused`. The sandbox ends at the time in `paused.expires`, unless you resume it before then.

        If the files cannot be saved, the sandbox keeps running. Pausing a paused sandbox changes nothing.
      parameters:
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The sandbox is paused. If the sandbox has `auto_resume`, another call may have resumed it already.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Task'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or the files would exceed the quota `max_stored` (`forbidden`).'}
        '404': {$ref: '#/components/responses/NoTask'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The task has finished (`not_running`), was not submitted with `idle` (`not_idle`), or has files that cannot be saved (`cannot_commit`). The cluster has no object store (`no_object_store`), the object store fails (`store_fails`), or an upgrade is not finalized (`upgrade_pending`). The sandbox has lost its container, and is paused with the files of an earlier save (`paused`). The sandbox''s owner has too many saved sandboxes and images (`too_many`).'}
        '413': {$ref: '#/components/responses/Problem', description: 'The body is too large, or the files have more than 32 GiB (`too_large`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/tasks/{id}/resume:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    post:
      tags: [sandboxes]
      operationId: resumeTask
      summary: Resume a paused sandbox
      description: |
        Starts a new container with the sandbox's saved files, on any node that has capacity. The processes of the
        earlier container are not restored. If the new container cannot start, the sandbox is paused again and keeps its
        files. If the sandbox is already running, the call only sets the new deadline, and only if that is later than
        the current deadline.

        With `wait`, the request also waits for the start command of the sandbox's template. If that command fails
        meanwhile, the sandbox is paused again. If the wait ends first, the response is 202, and you can wait for the
        command `ecs-on-start` yourself. To repair a start command that fails, resume without `wait`. The Go and Python
        clients always wait for that command themselves.
      parameters:
        - {name: wait, in: query, allowEmptyValue: true, description: 'How long to wait until the sandbox is running, at most 1h. If the parameter has no value, the request waits for 60s.', schema: {$ref: '#/components/schemas/Duration'}}
        - $ref: '#/components/parameters/cid'
      requestBody:
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ResumeRequest'}
            examples:
              ten_minutes: {value: {deadline_in: 10m}}
      responses:
        '200':
          description: The sandbox is running
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Task'}
        '202':
          description: The sandbox waits for a node, for its files or for its start command
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Task'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or the sandbox exceeds one of the key''s quotas (`forbidden`).'}
        '404': {$ref: '#/components/responses/NoTask'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The sandbox could not start, and is paused again (`paused`). Its start command has failed (`start_command_failed`). The task has finished (`not_running`), was not submitted with `idle` (`not_idle`), or an upgrade is not finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited', description: 'The API key or the caller''s IP address sends too many requests (`rate_limited`), too many of the key''s tasks are queued (`quota_exceeded`), or the owner has used its share of the room for results or for undelivered webhook calls (`no_room`).'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/fork:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    post:
      tags: [sandboxes]
      operationId: forkTask
      summary: Fork a sandbox
      description: |
        Creates independent copies of a running or paused sandbox. Each copy is a new sandbox that begins with the
        original's current files. The copies get the original's settings and secret variables, but not its processes,
        its webhook or its label `name`. The original continues as it was. A call on the commands, files or ports of a
        copy waits for that copy. The response waits only if the sandbox's template has a start command and the cluster
        has capacity. A copy whose start command fails is cancelled, and counts as refused.
      parameters:
        - $ref: '#/components/parameters/idempotencyKey'
        - $ref: '#/components/parameters/cid'
      requestBody:
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ForkRequest'}
            examples:
              two: {value: {count: 2}}
      responses:
        '202':
          description: At least one copy was accepted
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Forks'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, the sandbox exceeds one of the key''s quotas, or the files would exceed the quota `max_stored` (`forbidden`).'}
        '404': {$ref: '#/components/responses/NoTask'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The sandbox has lost processes or changes since the last call (`rolled_back`). The start command has failed in all copies (`start_command_failed`). The task has finished (`not_running`), was not submitted with `idle` (`not_idle`), or has files that cannot be saved (`cannot_commit`). The cluster has no object store (`no_object_store`), the object store fails (`store_fails`), or an upgrade is not finalized (`upgrade_pending`). The `Idempotency-Key` was already used with a different request (`key_conflict`).'}
        '413': {$ref: '#/components/responses/Problem', description: 'The body is too large, or the files have more than 32 GiB (`too_large`).'}
        '422': {$ref: '#/components/responses/Unschedulable'}
        '429': {$ref: '#/components/responses/Limited', description: 'The API key or the caller''s IP address sends too many requests (`rate_limited`), too many of the key''s tasks are queued (`quota_exceeded`), or the owner has used its share of the room for results or for undelivered webhook calls (`no_room`).'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/batches:
    post:
      tags: [batches]
      operationId: submitBatch
      summary: Submit a batch
      description: |
        Runs one task for each of many items. The body has one JSON object on each line: first a `BatchRequest`, then a
        `BatchItem` for each of up to 1,000,000 items. Empty lines are skipped. A line may have up to 256 KiB, not
        counting the task's `files_tar` of up to 32 MiB. The whole body may have up to 1 GiB. To send larger files, set
        `await_files` in the task, and then call `PUT /v2/batches/{id}/files`. This needs a cluster with an object
        store.

        The response comes when the cluster has stored the whole batch, which then continues without the caller. If a
        line is not valid, no item runs. In the error response, the JSON pointers to the mistakes of an item begin with
        `/items/INDEX`. A request that is interrupted can be repeated with the same `Idempotency-Key`.
      parameters:
        - $ref: '#/components/parameters/idempotencyKey'
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/x-ndjson:
            schema:
              type: string
              description: 'A `BatchRequest` on the first line, and a `BatchItem` on each following line'
              x-first-line: {$ref: '#/components/schemas/BatchRequest', description: 'The task that all items have in common, and the settings of the batch'}
              x-further-lines: {$ref: '#/components/schemas/BatchItem', description: 'One line for each item, with the item''s own arguments, variables and input'}
            examples:
              hello:
                summary: Greet two people
                value: |
                  {"task":{"image":"ecs-demo/busybox:1","command":["echo","hello"]}}
                  {"args":["Ada"]}
                  {"args":["Grace"]}
      responses:
        '202': {$ref: '#/components/responses/Batch'}
        '400': {$ref: '#/components/responses/BadTask'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key''s role, one of the key''s quotas or the allowed registries forbid the task (`forbidden`). The field `detail` gives the reason.'}
        '404': {$ref: '#/components/responses/Problem', description: 'The caller has no stored image (`no_image`) or no stored secret (`no_secret`) of a name that the request uses.'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The `Idempotency-Key` was already used with a different request (`key_conflict`). The request needs a feature that an unfinished upgrade has not enabled yet (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '422': {$ref: '#/components/responses/Unschedulable'}
        '429': {$ref: '#/components/responses/Limited', description: 'The API key or the caller''s IP address sends too many requests (`rate_limited`), or the owner has used its share of the room for batches, for their results or for undelivered webhook calls (`no_room`).'}
        '503': {$ref: '#/components/responses/Later'}
    get:
      tags: [batches]
      operationId: listBatches
      summary: List batches
      description: Lists the caller's batches, newest first.
      parameters:
        - {name: owner, in: query, description: 'The API key whose batches you want to see, or `*` for all keys. You need the role `operate` to see the batches of other keys.', schema: {type: string}}
        - {name: name, in: query, description: 'Lists only the runs of this name, and their retries.', schema: {type: string}}
        - {name: limit, in: query, description: The maximum number of entries on one page., schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
        - {name: cursor, in: query, description: 'To get the next page, pass the `next_cursor` of the previous page.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: One page of batches
          content:
            application/json:
              schema: {$ref: '#/components/schemas/BatchList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead', description: 'The key has the role `backup`, or `owner` names other keys and the caller lacks the role `operate` (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/batches/{id}:
    parameters: [{$ref: '#/components/parameters/batchID'}]
    get:
      tags: [batches]
      operationId: getBatch
      summary: Get or wait for a batch
      description: Returns the batch, with the number of its items in each state. With `wait`, the response comes when the batch has finished, or when the time in `wait` is over. In this call, `id` may also be a name, which stands for the first batch of the newest run of that name. The name of a schedule stands only for that schedule's runs. The other calls need that batch's id.
      parameters:
        - $ref: '#/components/parameters/wait'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {$ref: '#/components/responses/Batch'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead'}
        '404': {$ref: '#/components/responses/NoBatch'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    delete:
      tags: [batches]
      operationId: removeBatch
      summary: Delete a finished batch
      description: Deletes the batch with all its results and files, which frees their part of the quota `max_stored`. Batches that were submitted as retries of this batch are not deleted. If a backup keeps the space in the object store, the header `X-ECS-Notice` says for how long.
      responses:
        '204': {description: The batch is deleted}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoBatch'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The batch has not finished, or a retry of the batch still needs its files (`not_finished`). Or the batch is a retry of an earlier batch and has a retry of its own, so delete one of those two batches first (`stale`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/batches/{id}/results:
    parameters: [{$ref: '#/components/parameters/batchID'}]
    get:
      tags: [batches]
      operationId: getBatchResults
      summary: Get the results of a batch
      description: |
        Each item has exactly one result. The results are numbered from 1 in the order in which their items ended. This
        number is the result's `position`, and is the same on every control node. To get all results, repeat the request
        with `after` set to the field `next` of the previous response, until `next` equals `counts.items`. With `wait`,
        the response waits until another item has ended. A page may be empty although more results follow.
      parameters:
        - {name: after, in: query, description: Returns only the results whose `position` is greater than this number., schema: {type: integer, minimum: 0, default: 0}}
        - {name: limit, in: query, description: The maximum number of entries on one page., schema: {type: integer, minimum: 1, maximum: 1000, default: 1000}}
        - {name: failed, in: query, description: 'Returns only the results of items that failed. Cancelled items do not count as failed.', schema: {type: boolean, default: false}}
        - {name: min_index, in: query, description: 'Returns only the results whose `index` is at least this number. To get a large batch in the order of its input, read and sort one range of indexes after the other.', schema: {type: integer, minimum: 0, default: 0}}
        - {name: max_index, in: query, description: Returns only the results whose `index` is at most this number., schema: {type: integer, minimum: 0}}
        - {name: unsuccessful, in: query, description: Returns only the results of items that failed or were cancelled., schema: {type: boolean, default: false}}
        - name: retries
          in: query
          description: |
            Includes the results of the batch's retries. For each item, the response has the newest successful result
            from the batch or its retries. If the item has never succeeded, the response has its newest result. Pages
            are empty until the retries have finished. The `counts` in the response still describe only the batch
            itself.
          schema: {type: boolean, default: false}
        - {name: max_inline, in: query, description: 'How much of stdout and of stderr each result includes. The default is 1MiB, and the maximum is 64MiB.', schema: {$ref: '#/components/schemas/Size'}}
        - $ref: '#/components/parameters/wait'
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: One page of results
          content:
            application/json:
              schema: {$ref: '#/components/schemas/BatchResults'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead'}
        '404': {$ref: '#/components/responses/NoBatch'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/batches/{id}/files:
    parameters: [{$ref: '#/components/parameters/batchID'}]
    put:
      tags: [batches]
      operationId: sendBatchFiles
      summary: Send files to a batch
      description: |
        Sends a tar archive to a batch whose task has `await_files`. The items start once the archive has arrived. The
        cluster keeps the archive in its object store, and sends it to each attempt, including the attempts in a retry
        of the batch. The archive has the same format as for `PUT /v2/tasks/{id}/files`, and may have up to 4 GiB. The
        first node that gets the archive checks it. If the archive is not valid, the batch is cancelled.

        After a broken connection, repeat the whole request. Once the batch has `files_stored`, a later request changes
        nothing. If the files have not arrived an hour after the batch was submitted, all its items end as
        `start_failed`.

        Up to 64 items of a batch get the files at the same time. While the object store is down, items keep their nodes
        and wait for up to an hour. The batch is cancelled if the archive is missing or damaged in the object store. A
        retry of the batch has the state `uploading` while the cluster copies the files for that retry.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content: {application/x-tar: {}, application/gzip: {}}
      responses:
        '200': {$ref: '#/components/responses/Batch'}
        '400': {$ref: '#/components/responses/Problem', description: 'The batch was not submitted with `await_files`, or the tar is empty or incomplete (`bad_request`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or the batch belongs to another key (`forbidden`).'}
        '404': {$ref: '#/components/responses/NoBatch'}
        '409': {$ref: '#/components/responses/Problem', description: 'The batch has ended before its files arrived (`stale`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later', description: 'The object store does not accept the files now (`not_ready`). There is no leader (`no_leader`), the node is busy (`busy`), or the request was not completed in time (`outcome_unknown`).'}

  /v2/batches/{id}/item-files:
    parameters: [{$ref: '#/components/parameters/batchID'}]
    put:
      tags: [batches]
      operationId: sendItemFiles
      summary: Send files to items
      description: |
        Sends files to single items of a batch that was submitted with `item_files`. Each item starts once its own files
        have arrived. The multipart body has one part for each of up to 10,000 consecutive items, and may have up to
        4 GiB. A part is a tar archive in the same format as for `PUT /v2/tasks/{id}/files`, or is empty if the item has
        no files. The name of a part does not matter. An item's own files are unpacked after the files that all items
        share, so they replace shared files with the same path. If an item's archive is not valid, only that item fails,
        with the outcome `start_failed`.

        Send the requests in the order of the items, with about 32 MiB in each request, so that the first items run
        while you send the files of the others. A batch accepts up to 100,000 such requests. After a broken connection,
        repeat the whole request. An item whose files have already arrived keeps those files. If no files arrive for an
        hour, the items without files end as `start_failed`.

        The cluster keeps the files in its object store for as long as it keeps the batch, and a retry of the batch uses
        the files too. A batch that has ended before all its files arrived cannot be retried, and must be submitted
        again. An item's files do not replace the entries of the task's field `files`.
      parameters:
        - {name: first, in: query, required: true, description: 'The index of the item that gets the first part. The index must not exceed the batch''s `item_files_stored`.', schema: {type: integer, minimum: 0}}
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content: {multipart/form-data: {}}
      responses:
        '200': {$ref: '#/components/responses/Batch'}
        '400': {$ref: '#/components/responses/Problem', description: 'The batch was not submitted with `item_files`, the parts are not for the next items that need files, or the body is incomplete (`bad_request`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or the batch belongs to another key (`forbidden`). The response has the same code if the files exceed the quota on stored bytes, or if the batch has reached its limit on the number of these requests. In those two cases, the items that have not started are ended.'}
        '404': {$ref: '#/components/responses/NoBatch'}
        '409': {$ref: '#/components/responses/Problem', description: 'The batch has ended before these files arrived (`stale`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded', description: 'The body is not `multipart/form-data`, or has a `Content-Encoding` (`unsupported_encoding`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later', description: 'The object store does not accept the files now (`not_ready`). There is no leader (`no_leader`), the node is busy (`busy`), or the request was not completed in time (`outcome_unknown`).'}

  /v2/batches/{id}/update:
    parameters: [{$ref: '#/components/parameters/batchID'}]
    post:
      tags: [batches]
      operationId: updateBatch
      summary: Change the pace of a batch, or pause or resume it
      description: 'Running programs continue. Whoever may cancel a batch may pause and resume it, but only its owner may change `parallel` and `rate`. The schedule that has started the batch stays unchanged.'
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/BatchUpdate'}
            examples:
              slower: {value: {parallel: 2, rate: 0.5}}
      responses:
        '200': {$ref: '#/components/responses/Batch'}
        '400': {$ref: '#/components/responses/Problem', description: 'The body is not one JSON document (`bad_request`), or it changes nothing or has an impossible value (`invalid_task`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or to change the pace of this batch (`forbidden`).'}
        '404': {$ref: '#/components/responses/NoBatch'}
        '409': {$ref: '#/components/responses/Problem', description: 'The batch has finished, halted or been cancelled (`stale`), or the upgrade of the cluster is not finished (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/batches/{id}/cancel:
    parameters: [{$ref: '#/components/parameters/batchID'}]
    post:
      tags: [batches]
      operationId: cancelBatch
      summary: Cancel a batch
      description: 'Cancels all unfinished items. Running programs get their stop signal, and the batch finishes when they have ended. Cancelling a finished batch changes nothing.'
      parameters:
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {$ref: '#/components/responses/Batch'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '404': {$ref: '#/components/responses/NoBatch'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/batches/{id}/retry:
    parameters: [{$ref: '#/components/parameters/batchID'}]
    post:
      tags: [batches]
      operationId: retryBatch
      summary: Retry a batch
      description: |
        Submits a new batch with the items that failed, that were cancelled, or whose result the cluster no longer has.
        Only its owner may retry a batch. With `at_most_once`, items that succeeded in it never run again, even if their
        result is gone. Items that succeeded in another retry are left out until that retry is deleted. A batch has one
        unfinished retry at a time, and the refusal of a second one names the first in `batch`. The retry looks up the
        tag of its image again.

        The body is optional, and says what differs from the earlier batch. The changed task is checked like a new task.
        If the new image is in another registry, the earlier `registry_auth` is dropped. If the new `cpu` is above the
        earlier `cpu_limit`, that limit rises to the new `cpu`. If a new limit is below what the task reserved earlier,
        the reservation falls to that limit.
      parameters:
        - $ref: '#/components/parameters/idempotencyKey'
        - $ref: '#/components/parameters/cid'
      requestBody:
        content:
          application/json:
            schema: {$ref: '#/components/schemas/BatchRetry'}
      responses:
        '202': {$ref: '#/components/responses/Batch'}
        '400': {$ref: '#/components/responses/Problem', description: 'The body is not valid JSON, or a header or parameter is not valid (`bad_request`). A field is unknown or has a wrong value (`invalid_task`, `image_ref`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The batch belongs to another key, or the key''s role or quotas forbid its task (`forbidden`).'}
        '404': {$ref: '#/components/responses/NoBatch'}
        '409': {$ref: '#/components/responses/Problem', description: 'The batch or another retry of it has not finished, all its items have succeeded, or its files never arrived or are gone (`nothing_to_retry`). The `Idempotency-Key` was already used with a different request (`key_conflict`). The retry has new files, which the cluster accepts only after its upgrade is finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '422': {$ref: '#/components/responses/Unschedulable'}
        '429': {$ref: '#/components/responses/Limited', description: 'The API key or the caller''s IP address sends too many requests (`rate_limited`), or the owner has used its share of the room for batches, for their results or for undelivered webhook calls (`no_room`).'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/schedules:
    get:
      tags: [schedules]
      operationId: listSchedules
      summary: List schedules
      description: Lists the caller's schedules by name, each with its next time and its last run.
      parameters:
        - {name: owner, in: query, description: 'The API key or team whose schedules you want to see, or `*` for all. You need the role `operate` to see the schedules of others.', schema: {type: string}}
        - {name: limit, in: query, description: The maximum number of entries on one page., schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
        - {name: cursor, in: query, description: 'To get the next page, pass the `next_cursor` of the previous page.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: One page of schedules
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ScheduleList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead', description: 'The key has the role `backup`, or `owner` names another owner and the caller lacks the role `operate` (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/schedules/{name}:
    parameters: [{$ref: '#/components/parameters/scheduleName'}]
    put:
      tags: [schedules]
      operationId: setSchedule
      summary: Create or replace a schedule
      description: |
        Stores a task or a batch, which the cluster then runs at the times of `cron`, on behalf of the calling API key. Each
        run is a batch with the schedule's name, and looks up its image and its stored secrets again.

        To schedule a task, send one `ScheduleRequest` as `application/json`. Each run then has one item. To schedule a
        batch, send `application/x-ndjson` with a `ScheduleRequest` on the first line and a `BatchItem` on each following
        line. The limits of `POST /v2/batches` apply.

        Replacing the schedule of another key needs `replace`. This is checked again when the last file has arrived.

        A schedule that is replaced keeps its last runs, and stays paused if it was. If the request has `await_files` or
        `item_files`, send the files as for a batch whose id is the response's `upload`. The earlier schedule stays in
        force until the last file has arrived.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ScheduleRequest'}
            examples:
              nightly:
                summary: Run a task every night
                value: {cron: '0 3 * * *', time_zone: Europe/Berlin, task: {image: 'ecs-demo/busybox:1', command: [date]}}
          application/x-ndjson:
            schema: {type: string, description: 'A `ScheduleRequest` on the first line, and a `BatchItem` on each following line'}
      responses:
        '200': {$ref: '#/components/responses/Schedule'}
        '202': {$ref: '#/components/responses/Schedule', description: 'The schedule waits for its files'}
        '400': {$ref: '#/components/responses/BadTask'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key''s role, one of the key''s quotas or the allowed registries forbid the task (`forbidden`). The field `detail` gives the reason.'}
        '404': {$ref: '#/components/responses/Problem', description: 'The caller has no stored image (`no_image`) or no stored secret (`no_secret`) of a name that the request uses.'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'Another key has a schedule of this name (`schedule_exists`), the owner''s schedules have reached their limit (`too_many`), another request has just replaced the schedule (`stale`), or an upgrade is not finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '422': {$ref: '#/components/responses/Unschedulable'}
        '429': {$ref: '#/components/responses/Limited', description: 'The API key or the caller''s IP address sends too many requests (`rate_limited`), or the owner has used its share of the room for batches, for their results or for undelivered webhook calls (`no_room`).'}
        '503': {$ref: '#/components/responses/Later'}
    get:
      tags: [schedules]
      operationId: getSchedule
      summary: Get a schedule
      description: Returns the schedule with its next five times and its last 20 runs.
      parameters:
        - $ref: '#/components/parameters/scheduleOwner'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {$ref: '#/components/responses/Schedule'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead', description: 'The key has the role `backup`, or `owner` names another owner and the caller lacks the role `operate` (`forbidden`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'There is no such schedule (`not_found`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    delete:
      tags: [schedules]
      operationId: removeSchedule
      summary: Remove a schedule
      description: Removes the schedule and its input. Runs that have started continue, and keep their results.
      parameters:
        - $ref: '#/components/parameters/scheduleOwner'
        - $ref: '#/components/parameters/cid'
      responses:
        '204': {description: The schedule is removed}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names another owner and the caller lacks the role `operate` (`forbidden`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'There is no such schedule (`not_found`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/schedules/{name}/pause:
    parameters: [{$ref: '#/components/parameters/scheduleName'}]
    post:
      tags: [schedules]
      operationId: pauseSchedule
      summary: Pause a schedule
      description: Makes the schedule skip its due times, without calling its webhook. A run that has started continues.
      parameters:
        - $ref: '#/components/parameters/scheduleOwner'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {$ref: '#/components/responses/Schedule'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names another owner and the caller lacks the role `operate` (`forbidden`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'There is no such schedule (`not_found`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/schedules/{name}/resume:
    parameters: [{$ref: '#/components/parameters/scheduleName'}]
    post:
      tags: [schedules]
      operationId: resumeSchedule
      summary: Resume a schedule
      description: Ends the pause of a schedule. The runs that the schedule has skipped do not start.
      parameters:
        - $ref: '#/components/parameters/scheduleOwner'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {$ref: '#/components/responses/Schedule'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names another owner and the caller lacks the role `operate` (`forbidden`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'There is no such schedule (`not_found`).'}
        '409': {$ref: '#/components/responses/Problem', description: 'The schedule could not start a run now, and stays as it is (`stale`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/schedules/{name}/start:
    parameters: [{$ref: '#/components/parameters/scheduleName'}]
    post:
      tags: [schedules]
      operationId: startSchedule
      summary: Start a run now
      description: Starts an additional run of one of the caller's schedules, even if the schedule is paused.
      parameters:
        - name: at
          in: query
          description: |
            The earlier time that the run is for, which it gets as `ECS_SCHEDULED_AT`. It is in RFC 3339, or lacks the
            offset and is in the schedule's time zone, or is a date on which the schedule is due once. A run for a later
            time remains the result of the name.
          schema: {type: string}
        - $ref: '#/components/parameters/idempotencyKey'
        - $ref: '#/components/parameters/cid'
      responses:
        '202': {$ref: '#/components/responses/Batch'}
        '400': {$ref: '#/components/responses/BadTask'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The schedule''s key was revoked or has expired, a quota forbids the run, or the cluster is a restored copy (`forbidden`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'There is no such schedule (`not_found`), or its image (`no_image`) or one of its secrets (`no_secret`) was removed.'}
        '409': {$ref: '#/components/responses/Problem', description: 'The run would overlap with an unfinished run or retry (`stale`), or the `Idempotency-Key` was used for another batch (`key_conflict`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/schedules/{name}/input:
    parameters: [{$ref: '#/components/parameters/scheduleName'}]
    get:
      tags: [schedules]
      operationId: getScheduleInput
      summary: Read the items of a schedule
      description: 'Returns the items of one of the caller''s schedules, in their order. Secrets are never returned. Each call is audited.'
      parameters:
        - {name: cursor, in: query, description: 'To get the next page, pass the `next_cursor` of the previous page.', schema: {type: string}}
        - {name: owner, in: query, description: 'The caller''s own key or team. Every other owner is refused, even for an admin.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: One page of items
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ScheduleInput'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names another owner (`forbidden`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'The caller has no such schedule (`not_found`).'}
        '409': {$ref: '#/components/responses/Problem', description: 'The schedule has been replaced since the first page (`stale`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/schedules/{name}/files:
    parameters: [{$ref: '#/components/parameters/scheduleName'}]
    get:
      tags: [schedules]
      operationId: getScheduleFiles
      summary: Download the files of a schedule
      description: 'Returns the files that an item of one of the caller''s schedules gets, with those that all items share. Each call is audited.'
      parameters:
        - {name: item, in: query, description: 'The index of the item, from 0', schema: {type: integer, minimum: 0, default: 0}}
        - {name: owner, in: query, description: 'The caller''s own key or team. Every other owner is refused, even for an admin.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The files as a tar archive
          content: {application/x-tar: {}}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names another owner (`forbidden`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'The caller has no such schedule (`not_found`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/schedules/{name}/adopt:
    parameters: [{$ref: '#/components/parameters/scheduleName'}]
    post:
      tags: [schedules]
      operationId: adoptSchedule
      summary: Take over a schedule
      description: |
        Makes a schedule of the caller's team run with the caller's key, if the caller could start a run of it now. The
        schedule keeps its input, its times and its last runs, and stays paused if it was. Its webhook is replaced by
        that of the request, or dropped. The response's `warning` says if a webhook was dropped, and if the schedule
        keeps secret variables or registry credentials.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: false
        content:
          application/json:
            schema: {$ref: '#/components/schemas/ScheduleAdoption'}
            examples:
              plain:
                summary: Without a webhook
                value: {}
      responses:
        '200': {$ref: '#/components/responses/Schedule'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key''s role or quotas forbid the schedule''s task or the webhook, or the cluster is a restored copy (`forbidden`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'There is no such schedule (`not_found`), or its image (`no_image`) or one of its secrets (`no_secret`) was removed.'}
        '409': {$ref: '#/components/responses/Problem', description: 'Another request has just replaced the schedule (`stale`), or an upgrade is not finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/webhooks:
    get:
      tags: [tasks]
      operationId: listWebhooks
      summary: List waiting webhooks
      description: 'Lists the caller''s webhook events that the receivers have not accepted yet, oldest first. An operator can also list the events of other keys. The URLs and secrets of webhooks are never returned.'
      parameters:
        - {name: owner, in: query, description: 'The API key whose events you want to see, or `*` for all keys. You need the role `operate` to name an owner other than yourself.', schema: {type: string}}
        - {name: limit, in: query, description: The maximum number of entries on one page., schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
        - {name: cursor, in: query, description: 'To get the next page, pass the `next_cursor` of the previous page.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: One page of waiting webhook events
          content:
            application/json:
              schema: {$ref: '#/components/schemas/WebhookList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names other keys and the caller lacks the role `operate` (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    delete:
      tags: [tasks]
      operationId: removeWebhooks
      summary: Drop waiting webhooks
      description: 'Drops all of the caller''s webhook events that wait for delivery. The receivers get no more calls for these events. If the caller''s key is in a team, the events of the whole team are dropped. Tasks and batches that finish later still call their webhooks.'
      parameters:
        - {name: owner, in: query, description: 'The owner whose events are dropped: an API key, `team:NAME`, or `*` for all owners. You need the role `operate` to name an owner other than yourself.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The waiting webhook events are removed
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RemovedWebhooks'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names other keys and the caller lacks the role `operate` (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/nodes:
    get:
      tags: [cluster]
      operationId: listNodes
      summary: List nodes
      description: Lists the agents, which are the nodes that run tasks. `GET /v2/cluster` also lists the control nodes.
      parameters: [{$ref: '#/components/parameters/cid'}]
      responses:
        '200':
          description: 'Every agent that the cluster knows, sorted by id'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/NodeList'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/nodes/{id}:
    parameters: [{$ref: '#/components/parameters/nodeID'}]
    get:
      tags: [cluster]
      operationId: getNode
      summary: Get a node
      responses:
        '200': {$ref: '#/components/responses/Node'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoNode'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/nodes/{id}/drain:
    parameters: [{$ref: '#/components/parameters/nodeID'}]
    post:
      tags: [cluster]
      operationId: drainNode
      summary: Drain a node
      description: No new tasks are placed on the node. Running tasks continue. The node stays drained when it restarts.
      responses: &nodeChanged
        '200': {$ref: '#/components/responses/Node'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoNode'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/nodes/{id}/undrain:
    parameters: [{$ref: '#/components/parameters/nodeID'}]
    post:
      tags: [cluster]
      operationId: undrainNode
      summary: Undrain a node
      description: Allows new tasks on the node again, including those for which it is set aside.
      responses: *nodeChanged

  /v2/tasks/{id}/move:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    post:
      tags: [cluster]
      operationId: moveTask
      summary: Move a sandbox off its node
      description: |
        Saves the files of a sandbox, and resumes the sandbox on another node. The sandbox may belong to any owner. Its
        current node must be drained or leaving the cluster. The sandbox keeps its id, its files and its deadline, but
        its processes end. The sandbox's field `moves` grows by one. If the files cannot be saved, the sandbox keeps
        running, and its field `pause_error` says why.
      parameters:
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The sandbox is saved and has left its node. It may still be waiting for another node.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Task'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate', description: 'The key has neither the role `operate` nor `admin`, or the files would exceed their owner''s quota `max_stored` (`forbidden`).'}
        '404': {$ref: '#/components/responses/NoTask'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The sandbox''s node is not drained (`stale`). The task has finished (`not_running`), was not submitted with `idle` (`not_idle`), or has files that cannot be saved (`cannot_commit`). The cluster has no object store (`no_object_store`), the object store fails (`store_fails`), or an upgrade is not finalized (`upgrade_pending`). The sandbox has lost its container, and is paused with the files of an earlier save (`paused`). The sandbox''s owner has too many saved sandboxes and images (`too_many`).'}
        '413': {$ref: '#/components/responses/Problem', description: 'The body is too large, or the files have more than 32 GiB (`too_large`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/containers:
    get:
      tags: [cluster]
      operationId: listContainers
      summary: List running containers
      description: |
        Each container is listed with its use of CPU and memory, which the agents measure for one second. The request
        needs the role `operate`, because the list shows the tasks of all keys. An agent is listed in `unlisted` if it
        does not respond within 5 s, or if it runs an earlier release that lacks this operation. Nodes that are lost or
        have left the cluster run no tasks, and are asked only if the parameter `node` names them. Warm containers that
        have no task yet are not listed.
      parameters:
        - $ref: '#/components/parameters/cid'
        - {name: node, in: query, description: 'Lists only the containers on the node with this id or name.', schema: {type: string}}
      responses:
        '200':
          description: The running containers
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ContainerList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoNode'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/images/plan:
    post:
      tags: [images]
      operationId: planPush
      summary: Find out which layers to send
      description: |
        Pushing an image to the cluster takes three steps. First, this call says which layers the cluster lacks. Then
        you upload each missing layer. Finally, you store the image's configuration under a name. `ecsctl images push`
        does all three steps. The response depends only on what the caller's own team or key has stored.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/PushRequest'}
            examples:
              crawler: {value: {name: 'crawler:1', layers: ['sha256:5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef']}}
      responses:
        '200':
          description: The layers that you have to upload
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PushPlan'}
        '400': {$ref: '#/components/responses/Problem', description: 'The body is not one JSON document (`bad_request`), one of its fields is wrong (`invalid_task`), or the image''s name is not valid (`image_ref`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, the allowed registries do not include `ecs.internal`, or the image would exceed the quota `max_stored` (`forbidden`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The cluster has no object store (`no_object_store`), the object store fails (`store_fails`), the caller has too many images (`too_many`), or an upgrade is not finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '422': {$ref: '#/components/responses/Problem', description: 'No node has the image''s platform, or the image has too many layers (`invalid_image`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/images/layers/{digest}:
    put:
      tags: [images]
      operationId: pushLayer
      summary: Send a layer
      description: |
        Uploads one layer of an image. The control node unpacks the layer to check it, and computes the layer's digest.
        A layer that does not become part of an image is removed after six hours.
      parameters:
        - {name: digest, in: path, required: true, description: 'The SHA-256 of the layer''s uncompressed tar archive, as in `rootfs.diff_ids` of the image''s configuration.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      requestBody:
        description: 'The body is a tar archive that is compressed with gzip, or with zstd if the response of `POST /v2/images/plan` allows zstd. The upload must not stall for more than 30 s.'
        content: {application/gzip: {}}
      responses:
        '204': {description: The layer is stored}
        '400': {$ref: '#/components/responses/Problem', description: 'The digest is not valid, or the body was interrupted (`bad_request`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, the allowed registries do not include `ecs.internal`, or the image would exceed the quota `max_stored` (`forbidden`).'}
        '409': {$ref: '#/components/responses/Problem', description: 'The cluster has no object store (`no_object_store`), the object store fails (`store_fails`), the caller has too many images (`too_many`), or an upgrade is not finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/Problem', description: 'The body is too large, or the image unpacks to more than 32 GiB (`too_large`).'}
        '415': {$ref: '#/components/responses/Encoded'}
        '422': {$ref: '#/components/responses/Problem', description: 'The layer is damaged, or does not match the digest in the path (`invalid_image`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/images/layers:
    delete:
      tags: [images]
      operationId: pruneLayers
      summary: Remove unused layers
      description: |
        Removes the caller's layers that belong to no image because their push has not finished.
      parameters:
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The unused layers are removed
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PrunedLayers'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/images/stored:
    put:
      tags: [images]
      operationId: storeImage
      summary: Store an image under a name
      description: |
        Stores an image whose layers you have uploaded. The new image replaces any image that had this name. Tasks and
        batches that were accepted before the replacement keep using the earlier image.
      parameters:
        - {name: name, in: query, required: true, description: 'The name of the image. The prefix `ecs.internal/` and the tag `latest` are added if they are missing.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      requestBody:
        description: 'The OCI configuration of the image, of at most 1 MiB.'
        content: {application/vnd.oci.image.config.v1+json: {}}
      responses:
        '200':
          description: The image is stored
          content:
            application/json:
              schema: {$ref: '#/components/schemas/StoredImage'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, the allowed registries do not include `ecs.internal`, or the image would exceed the quota `max_stored` (`forbidden`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'A layer has not been sent (`layers_missing`). The cluster has no object store (`no_object_store`), the object store fails (`store_fails`), the caller has too many images (`too_many`), or an upgrade is not finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/Problem', description: 'The body is too large, or the image unpacks to more than 32 GiB (`too_large`).'}
        '422': {$ref: '#/components/responses/Problem', description: 'The configuration is damaged, or no node has the image''s platform (`invalid_image`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    get:
      tags: [images]
      operationId: listStoredImages
      summary: List stored images
      description: |
        Lists the stored images of the caller's team or key, sorted by name.
      parameters:
        - {name: owner, in: query, description: 'The owner whose images you want to see: an API key, `team:NAME`, or `*` for all owners. You need the role `operate` to name an owner other than yourself.', schema: {type: string}}
        - {name: limit, in: query, description: The maximum number of entries on one page., schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
        - {name: cursor, in: query, description: 'To get the next page, pass the `next_cursor` of the previous page.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: One page of stored images
          content:
            application/json:
              schema: {$ref: '#/components/schemas/StoredImageList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names other owners and the caller lacks the role `operate` (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    delete:
      tags: [images]
      operationId: removeImage
      summary: Remove a stored image
      description: |
        Removes the image's name. The image's layers are deleted when no other image, and no unfinished task or batch,
        needs them. If a backup keeps the space in the object store, the header `X-ECS-Notice` says for how long.
      parameters:
        - {name: name, in: query, required: true, description: 'The name of the image. The prefix `ecs.internal/` and the tag `latest` are added if they are missing.', schema: {type: string}}
        - {name: owner, in: query, description: 'The owner, which is an API key without a team, or `team:NAME`. You need the role `admin` to name an owner other than yourself.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '204': {description: The image's name is removed}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names another owner and the caller lacks the role `admin` (`forbidden`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'The owner has no image of that name (`not_found`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/commit:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    post:
      tags: [images]
      operationId: commitTask
      summary: Save a sandbox's files as an image
      description: |
        Saves the files of a sandbox as a stored image. This is called a commit. The sandbox's processes are frozen
        for a moment, or for longer if they are writing files. The image gets the sandbox's `user`, `workdir` and `env`,
        but never its `secret_env`. If the sandbox runs an image from a registry, the first commit also copies that
        image into the cluster, which can take minutes. A paused sandbox stays paused.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/CommitRequest'}
            examples:
              prepared: {value: {name: 'prepared:1'}}
      responses:
        '200':
          description: The image is stored
          content:
            application/json:
              schema: {$ref: '#/components/schemas/StoredImage'}
        '400': {$ref: '#/components/responses/Problem', description: 'The body is not one JSON document (`bad_request`), one of its fields is wrong (`invalid_task`), or the image''s name is not valid (`image_ref`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, the allowed registries do not include `ecs.internal`, or the image would exceed the quota `max_stored` (`forbidden`).'}
        '404': {$ref: '#/components/responses/NoTask'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The sandbox has lost processes or changes since the last call (`rolled_back`). The task has finished (`not_running`), accepts no commands (`no_exec`), or has files that cannot be saved (`cannot_commit`). A layer was removed during the commit (`layers_missing`). The cluster has no object store (`no_object_store`), the object store fails (`store_fails`), the caller has too many images (`too_many`), or an upgrade is not finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/Problem', description: 'The body is too large, or the image unpacks to more than 32 GiB (`too_large`).'}
        '422': {$ref: '#/components/responses/Problem', description: 'The task''s image is for a platform that no node has (`invalid_image`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/NotReached'}

  /v2/images/logins:
    get:
      tags: [images]
      operationId: listLogins
      summary: List registry credentials
      description: |
        Lists the registries for which the caller has stored credentials. User names and passwords are never returned.
        With the owner `*`, an admin gets the entries of all owners.
      parameters:
        - {name: owner, in: query, description: 'The owner, which is an API key without a team, or `team:NAME`. You need the role `admin` to name an owner other than yourself.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The stored credentials, without user names and passwords
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LoginList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names another owner and the caller lacks the role `admin` (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/images/logins/{registry}:
    parameters:
      - {name: registry, in: path, required: true, description: 'The registry as `HOST[:PORT]`, such as `registry.example.com` or `docker.io`.', schema: {type: string}}
    put:
      tags: [images]
      operationId: storeLogin
      summary: Store credentials for a registry
      description: |
        The tasks, sandboxes and warm containers of the caller's team or key use these credentials from their next
        attempt on, unless they have a `registry_auth` of their own. The credentials are stored encrypted. This call
        does not test them at the registry.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/RegistryAuth'}
            examples:
              robot: {value: {username: robot, password: its-token}}
      responses:
        '200':
          description: The credentials are stored
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Login'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The caller has credentials for 100 registries already (`too_many`), or an upgrade is not finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    delete:
      tags: [images]
      operationId: removeLogin
      summary: Remove registry credentials
      description: |
        Removes the stored credentials for a registry. Later attempts pull their images without these credentials.
      parameters:
        - {name: owner, in: query, description: 'The owner, which is an API key without a team, or `team:NAME`. You need the role `admin` to name an owner other than yourself.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '204': {description: The credentials are removed}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names another owner and the caller lacks the role `admin` (`forbidden`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'The owner has no credentials for that registry (`not_found`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/identity:
    get:
      tags: [identity]
      operationId: getIdentity
      summary: Describe the tasks' tokens
      description: |
        Returns the issuer and the subject of the tokens that an owner's tasks get with the field `identity`, and the
        public keys that verify them. No route returns a token.
      parameters:
        - {name: owner, in: query, description: 'The owner, which is an API key without a team, or `team:NAME`. You need the role `admin` to name an owner other than yourself.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The issuer, the subject and the keys
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Identity'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead', description: 'The key has the role `backup`, or `owner` names another owner and the caller lacks the role `admin` (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/identity/rotate:
    post:
      tags: [identity]
      operationId: rotateSigningKey
      summary: Rotate the signing key
      description: |
        Requires the role `admin`. Takes one step of a rotation. `begin` publishes a new key, which does not sign yet.
        When all verifiers have that key, `finish` makes it sign, and gives running tasks new tokens. The old key then
        stays published for an hour, unless `revoke` removes it at once.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/SigningKeyRotation'}
            examples:
              begin:
                value: {step: begin}
      responses:
        '200':
          description: The keys after the step
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Identity'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The step does not follow the last one (`rotation_refused`), or an upgrade is not finished (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /.well-known/openid-configuration:
    get:
      tags: [identity]
      operationId: getOpenIDConfiguration
      security: []
      summary: Get the discovery document
      description: Tells other services, as OpenID Connect Discovery defines it, where the keys of the issuer are.
      responses:
        '200':
          description: The discovery document
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Discovery'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /.well-known/jwks.json:
    get:
      tags: [identity]
      operationId: getJWKS
      security: []
      summary: Get the public keys
      description: Returns the keys that verify the tasks' tokens. A control node that cannot reach a leader responds with 503.
      responses:
        '200':
          description: The public keys
          content:
            application/json:
              schema: {$ref: '#/components/schemas/JWKS'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/secrets:
    get:
      tags: [secrets]
      operationId: listSecrets
      summary: List secrets
      description: |
        Lists the secrets of the caller's team or key. No route returns a secret's value. With the owner `*`, an admin
        gets the secrets of all owners.
      parameters:
        - {name: owner, in: query, description: 'The owner, which is an API key without a team, or `team:NAME`. You need the role `admin` to name an owner other than yourself.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The secrets, without their values
          content:
            application/json:
              schema: {$ref: '#/components/schemas/SecretList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names another owner and the caller lacks the role `admin` (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/secrets/{name}:
    parameters:
      - {name: name, in: path, required: true, description: 'The name of the secret, which has up to 128 letters, digits, underscores and hyphens. Names that differ only in case are the same.', schema: {type: string}}
    put:
      tags: [secrets]
      operationId: setSecret
      summary: Store a secret
      description: |
        Stores an encrypted value for the caller's team or key, or replaces the value of an existing secret. A task names
        the secret in its field `secrets`. A secret without hosts is a variable, and each attempt gets the value that is
        stored when the attempt starts. A secret with hosts never enters a container. The agent adds it to the task's
        HTTPS requests to those hosts, and uses a new value at once.
      parameters:
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/SecretRequest'}
            examples:
              header: {value: {value: its-token, hosts: [api.example.com], header: 'Authorization: Bearer {}'}}
      responses:
        '200':
          description: The secret is stored
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Secret'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The caller has no room for another secret (`too_many`), or an upgrade is not finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    delete:
      tags: [secrets]
      operationId: removeSecret
      summary: Remove a secret
      description: |
        Removes a secret. Requests of running tasks that need it in a header fail from then on, and so do later attempts
        of tasks that name it. Programs that have it in a variable keep its value.
      parameters:
        - {name: owner, in: query, description: 'The owner, which is an API key without a team, or `team:NAME`. You need the role `admin` to name an owner other than yourself.', schema: {type: string}}
        - $ref: '#/components/parameters/cid'
      responses:
        '204': {description: The secret is removed}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key is not allowed to run tasks, or `owner` names another owner and the caller lacks the role `admin` (`forbidden`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'The owner has no secret of that name (`not_found`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/images:
    get:
      tags: [cluster]
      operationId: listImages
      summary: List images
      description: |
        Lists the images that the nodes have, as the agents reported them some seconds ago. The list is sorted by name.
        It has at most 1,000 images, but always includes the images for which warm containers were requested.
      parameters:
        - $ref: '#/components/parameters/cid'
        - {name: node, in: query, description: 'Lists only the images on the node with this id or name.', schema: {type: string}}
      responses:
        '200':
          description: The images on the nodes
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ImageList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoNode'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/images/warm:
    post:
      tags: [cluster]
      operationId: warmImage
      summary: Request warm containers
      description: |
        Warm containers are started before tasks need them. This call asks for `count` warm containers in the whole
        cluster. The containers serve tasks that use the image and have the defaults for every other fixed property of a
        container (resources, network and capabilities). The request replaces the same owner's earlier request for the
        image, and a `count` of 0 removes that request. The requests of several owners add up. A cluster has at most 64
        requests.

        A node that lacks the image pulls it with the caller's stored credentials. The containers are distributed evenly
        among the nodes that accept tasks, and each node stays within its own `--warm-count` and `--warm-memory`. The
        cluster stores a request even if it can't be fulfilled at the moment, because nodes and images change. The field
        `notes` of the response then says what prevents the containers from starting.
      parameters:
        - {$ref: '#/components/parameters/cid'}
        - {name: owner, in: query, description: 'The owner of the request, which is an API key without a team, or `team:NAME`. To name an owner other than yourself, you need the role `admin`, and `count` must be 0.', schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/WarmRequest'}
            examples:
              two: {value: {image: 'ecs-demo/busybox:1', count: 2}}
      responses:
        '200':
          description: The request for warm containers is stored
          content:
            application/json:
              schema: {$ref: '#/components/schemas/WarmAnswer'}
        '400': {$ref: '#/components/responses/Problem', description: 'The body is not one JSON document (`bad_request`), one of its fields is wrong (`invalid_task`), or the image''s name is not valid (`image_ref`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '404': {$ref: '#/components/responses/Problem', description: 'The caller has no stored image of that name (`no_image`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/nodes/{id}/leave:
    parameters: [{$ref: '#/components/parameters/nodeID'}]
    post:
      tags: [cluster]
      operationId: leaveNode
      summary: Remove a node
      description: |
        Asks an agent or a control node to leave the cluster in an orderly way. You can name the node by its id or its
        name. The response says what happens next. The node has left when `GET /v2/cluster` no longer lists it in
        `members`. The response is 409 `membership_refused` if the control nodes would lose their majority, or if the
        node can't be reached. To remove a node that can't be reached, set `force`.
      parameters:
        - name: force
          in: query
          description: Removes the node even if it can't be reached.
          schema: {type: boolean, default: false}
      responses:
        '200':
          description: The request is accepted, and the body says what happens next
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Leaving'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/NoNode'}
        '409': {$ref: '#/components/responses/Problem', description: 'The control nodes would lose their majority, or the node can''t be reached and `force` is not set (`membership_refused`).'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/store:
    get:
      tags: [cluster]
      operationId: getStore
      summary: Get the object store
      description: Says whether the cluster keeps results in an object store, and how large the results of the caller may be. Operators also get the address and the health of the object store.
      parameters: [{$ref: '#/components/parameters/cid'}]
      responses:
        '200':
          description: The object store as the responding node sees it
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ObjectStore'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/cluster/sweep:
    get:
      tags: [cluster]
      operationId: previewSweep
      summary: Count unknown objects
      description: Counts the folders in the object store that belong to no task or batch of the cluster. `POST /v2/cluster/sweep` deletes these folders.
      parameters: [{$ref: '#/components/parameters/cid'}]
      responses:
        '200':
          description: The number of folders that a sweep would delete
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Sweep'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '409': {$ref: '#/components/responses/Problem', description: 'The object store fails (`store_fails`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    post:
      tags: [cluster]
      operationId: sweep
      summary: Delete unknown objects
      description: Requires the role `admin`. Deletes the folders in the object store that belong to no task or batch of the cluster. This is called a sweep. A cluster normally sweeps by itself, but a restored or recovered cluster resumes sweeping only after this request.
      parameters: [{$ref: '#/components/parameters/cid'}]
      responses:
        '200':
          description: All unknown folders were deleted
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Sweep'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '409': {$ref: '#/components/responses/Problem', description: 'The object store fails (`store_fails`), no agent has joined since the restore (`stale`), or an upgrade is not finalized (`upgrade_pending`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/store/check:
    post:
      tags: [cluster]
      operationId: checkStore
      summary: Check the object store
      description: The responding node writes, reads and deletes a test object in the object store. The check takes at most 10 s.
      parameters: [{$ref: '#/components/parameters/cid'}]
      responses:
        '200':
          description: The description of the object store, with the field `problem` if the check has failed
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ObjectStore'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/cluster:
    get:
      tags: [cluster]
      operationId: getCluster
      summary: Get the cluster
      description: Returns the cluster as the responding node sees it.
      parameters: [{$ref: '#/components/parameters/cid'}]
      responses:
        '200':
          description: 'The cluster''s leader, voters, members and health'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Cluster'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/cluster/snapshot:
    post:
      tags: [cluster]
      operationId: saveCluster
      summary: Save a snapshot
      description: |
        Returns a snapshot of the cluster's replicated state, which `ecsctl cluster restore` can restore. The snapshot
        has all tasks, nodes and settings as they were at a moment after the request arrived, and ends with a checksum.
        It has only the first 8 KiB of each task's stdout and stderr. The secrets of unfinished tasks are included in
        encrypted form, and so are the hashes of API keys and join tokens. The layers of the stored images and paused
        sandboxes that the snapshot refers to stay in the object store for `backup_days`, which is 14 days by default.
      responses:
        '200':
          description: The snapshot
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsBackup'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/cluster/backups:
    get:
      tags: [cluster]
      operationId: checkBackups
      summary: Check the backups
      description: Looks up the backups in the object store, and verifies the checksum of the newest one if that has at most 8 MiB. A missing or damaged newest backup is replaced.
      parameters:
        - {name: verify, in: query, description: 'Verify a newest backup of any size, look for missing backups again, and look up the stored records of batches', schema: {type: boolean}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The backups
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Backups'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    delete:
      tags: [cluster]
      operationId: removeBackups
      summary: Delete backups
      description: Deletes the backups that match one of `ids`, `before` and `missing`, and the deleted layers that only these backups need. This works on a full object store.
      parameters:
        - {name: ids, in: query, description: 'IDs of backups, separated by commas', schema: {type: string}}
        - {name: before, in: query, description: 'Selects all backups before this time, including those that were saved to files', schema: {type: string, format: date-time}}
        - {name: missing, in: query, description: Selects the backups that are missing or damaged, schema: {type: boolean}}
        - {name: dry_run, in: query, description: Only describe what would be deleted, schema: {type: boolean}}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: 'What was deleted, or would be'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RemovedBackups'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '404': {$ref: '#/components/responses/Problem', description: 'The cluster has no backup with one of the IDs (`not_found`).'}
        '409': {$ref: '#/components/responses/Problem', description: 'The object store fails (`store_fails`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    post:
      tags: [cluster]
      operationId: backUp
      summary: Back up the cluster
      description: Writes an encrypted backup into the object store now, as the cluster does every hour. The cluster must have the settings `backup_key` and `object_store`.
      parameters: [{$ref: '#/components/parameters/cid'}]
      responses:
        '200':
          description: The backup is in the object store
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Backup'}
        '400': {$ref: '#/components/responses/Problem', description: 'The request is malformed, or backups are not set up (`bad_request`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsBackup'}
        '409': {$ref: '#/components/responses/Problem', description: 'The object store fails (`store_fails`), the backup took too long (`stale`), or an upgrade is not finalized (`upgrade_pending`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/cluster/gossip-key:
    post:
      tags: [cluster]
      operationId: rotateGossipKey
      summary: Rotate the gossip key
      description: |
        Requires the role `admin`. The cluster generates a new gossip key, and sends it to every node over mutual TLS.
        Once all nodes have confirmed that they have the new key, they begin to encrypt gossip with it. Once all nodes
        have confirmed that they use the new key, the old key is removed. The response comes at once, and the rotation
        continues in the background, even if the leader changes. The field `gossip_key` of `GET /v2/cluster` shows the
        current step, and the nodes for which the rotation waits. Unreachable nodes are skipped, and get the keys when
        they return. The response is 409 `rotation_refused` while another rotation is in progress.
      responses:
        '202':
          description: The rotation has started
          content:
            application/json:
              schema: {$ref: '#/components/schemas/GossipKey'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '429': {$ref: '#/components/responses/Limited'}
        '409': {$ref: '#/components/responses/Problem', description: 'Another rotation is in progress (`rotation_refused`).'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/datasets:
    get:
      tags: [cluster]
      operationId: listDatasets
      summary: List data sets
      description: |
        Lists the data sets that the caller's tasks can mount, including those of pools that have no machine now.
        Operators get the data sets of all teams. A data set has a `problem` only if no node can use it.
      parameters: [{$ref: '#/components/parameters/cid'}]
      responses:
        '200':
          description: The data sets
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DatasetList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/usage:
    get:
      tags: [cluster]
      operationId: getUsage
      summary: Get the usage of teams and keys
      description: |
        Returns the number of tasks, the CPU time and the memory that each owner has used on each day (in UTC), and the
        bytes that each owner stores now. An attempt is counted when it ends, and stays counted when its task is
        deleted.
      parameters:
        - {name: owner, in: query, description: 'The owner whose usage you want to see: `team:NAME`, an API key without a team, or `*` for all owners. You need the role `operate` to name an owner other than yourself. With that role, the default is all owners.', schema: {type: string}}
        - {name: days, in: query, description: 'How many days the report covers, including today.', schema: {type: integer, minimum: 1, maximum: 90, default: 90}}
        - {name: totals, in: query, description: 'Returns only the totals, without the figures for each day.', schema: {type: boolean}}
        - {name: format, in: query, description: 'The format of the report. A report in JSON has at most 100,000 daily entries for all owners together. CSV has no limit.', schema: {type: string, enum: [json, csv], default: json}}
      responses:
        '200':
          description: The usage report
          content:
            application/json:
              schema: {$ref: '#/components/schemas/UsageReport'}
            text/csv:
              schema: {type: string}
        '400': {$ref: '#/components/responses/BadParameter'}
        '403': {$ref: '#/components/responses/NeedsRead', description: 'The key has the role `backup`, or `owner` names other owners and the caller lacks the role `operate` (`forbidden`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
        '409': {$ref: '#/components/responses/Problem', description: 'The request needs a feature that an unfinished upgrade has not enabled yet (`upgrade_pending`).'}
  /v2/cluster/settings:
    get:
      tags: [cluster]
      operationId: getSettings
      summary: Get the settings of the cluster
      description: |
        Requires the role `operate`. Returns the settings that should be the same on all control nodes. The response
        also says where each value comes from, and which control nodes have a different value.
      responses:
        '200':
          description: The settings of the cluster
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ClusterSettings'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    patch:
      tags: [cluster]
      operationId: changeSettings
      summary: Change settings of the cluster
      description: |
        Requires the role `admin`. The new values apply on all control nodes without a restart, and override the nodes'
        configuration files. The value `null` returns a setting to the value in each node's file. If one value is
        refused, no setting is changed.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, additionalProperties: {type: [string, number, boolean, array, 'null'], items: {type: string}}}
            examples:
              records:
                value: {max_finished: 200000, key_rate: null}
      responses:
        '200':
          description: The settings after the change
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ClusterSettings'}
        '400': {$ref: '#/components/responses/BadBody'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '409': {$ref: '#/components/responses/Problem', description: 'The request needs a feature that an unfinished upgrade has not enabled yet (`upgrade_pending`).'}
  /v2/cluster/upgrade:
    get:
      tags: [cluster]
      operationId: upgradeStatus
      summary: Follow an upgrade
      description: |
        Requires the role `operate`. Returns each node's version, the log version that the cluster
        uses, whether control nodes can still go back to the previous version, and the next
        step.
      responses:
        '200':
          description: The progress of the upgrade
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Upgrade'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '429': {$ref: '#/components/responses/Limited'}
    post:
      tags: [cluster]
      operationId: finalizeUpgrade
      summary: Finalize an upgrade
      description: |
        Enables the features of the new version. Requires the role `admin`. The cluster switches to the newest log
        version that every control node knows. After the switch, no control node can go back to the previous version.
        The response 409 `upgrade_pending` names a control node that is unreachable or too old.
      responses:
        '200':
          description: The cluster uses the newest log version that every control node knows
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Upgrade'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '409': {$ref: '#/components/responses/Problem', description: 'A control node is unreachable or too old, and `detail` names that node (`upgrade_pending`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/keys:
    get:
      tags: [service]
      operationId: listKeys
      summary: List API keys
      description: |
        Lists the stored API keys, including revoked keys. Requires the role `admin`. Keys of an htpasswd file are not
        included. The cluster keeps only the newest 1,000 revoked keys.
      responses:
        '200':
          description: 'All stored API keys, sorted by id and without their secrets'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/KeyList'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    post:
      tags: [service]
      operationId: makeKey
      summary: Create an API key
      description: |
        Requires the role `admin`. Only this response has the key's secret, because the cluster stores just a hash of
        the secret. The key is valid at every control node within milliseconds. If you leave a limit out, the default of
        the control nodes applies. The value 0 means no limit.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/KeyRequest'}
            examples:
              crawler:
                value: {name: crawler, role: run, rate: 50, quota: 1000}
      responses:
        '201':
          description: 'The new API key, with its secret'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Key'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '409': {$ref: '#/components/responses/Problem', description: 'The cluster has the maximum number of keys (`too_many`). The request needs a feature that an unfinished upgrade has not enabled yet (`upgrade_pending`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/keys/{id}:
    parameters: [{name: id, in: path, required: true, description: The id of the key., schema: {type: string}}]
    get:
      tags: [service]
      operationId: getKey
      summary: Get an API key
      description: |
        A key without the role `admin` can get only itself, by its id or its name.
      responses:
        '200':
          description: The API key, without its secret
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Key'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {description: 'The caller may not see this key (`forbidden`).', x-role: read, content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}}
        '404': {$ref: '#/components/responses/NoKey'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    patch:
      tags: [service]
      operationId: updateKey
      summary: Change the expiry and the limits of a key
      description: |
        Requires the role `admin`. The body is a JSON merge patch (RFC 7396). Fields that are absent keep their values,
        and `null` restores a field's default. Running tasks continue. If the key is in a team, the quotas and the
        weight change for all keys of that team.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/KeyChange'}
            examples:
              smaller:
                value: {max_running: 20, max_memory: 16GiB, max_run: null}
      responses:
        '200':
          description: 'The API key after the change'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Key'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '404': {$ref: '#/components/responses/NoKey'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The request needs a feature that an unfinished upgrade has not enabled yet (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    delete:
      tags: [service]
      operationId: revokeKey
      summary: Revoke an API key
      description: |
        The key becomes invalid at once and permanently. Requires the role `admin`. The key's work gets no more stored
        secrets, identity tokens or stored registry credentials, and `dependents.withheld` lists what that stops. Its
        other work continues unless `stop` is set. You can also use `stop` on a key that was revoked earlier. If the key
        is the only admin key, the response is 409 `last_admin_key`.
      parameters:
        - {name: stop, in: query, description: 'Also kills the tasks and batches that this key has submitted, and drops their webhooks.', schema: {type: boolean}}
      responses:
        '200':
          description: 'The revoked API key'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Key'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '404': {$ref: '#/components/responses/NoKey'}
        '409': {$ref: '#/components/responses/Problem', description: 'The key is the only admin key, so create another admin key first (`last_admin_key`). Or the request has `stop`, which works only after the cluster''s upgrade is finalized (`upgrade_pending`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/keys/{id}/rotate:
    parameters: [{name: id, in: path, required: true, description: The id of the key., schema: {type: string}}]
    post:
      tags: [service]
      operationId: rotateKey
      summary: Give an API key a new secret
      description: |
        The key keeps its id, its expiry and all that it owns. Only this response has the new secret. The old secret
        ends at once or after `overlap`, together with the sessions, links and tokens that were made with it. A secret
        from an earlier rotation ends at once. An admin can rotate every key. A key with the role `run` or `operate`
        can rotate only itself, by its id or its name. No key can rotate itself with its old secret.
      requestBody:
        content:
          application/json:
            schema: {$ref: '#/components/schemas/KeyRotation'}
            examples:
              overlap:
                value: {overlap: 1h}
      responses:
        '200':
          description: 'The API key, with its new secret'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Key'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {description: 'The caller may not rotate this key, or has used its old secret (`forbidden`).', x-role: run, content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}}
        '404': {$ref: '#/components/responses/NoKey'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The key is revoked (`stale`), or the cluster''s upgrade is not finalized (`upgrade_pending`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/keys/{id}/dependents:
    parameters: [{name: id, in: path, required: true, description: The id of the key., schema: {type: string}}]
    get:
      tags: [service]
      operationId: getKeyDependents
      summary: List what depends on an API key
      description: |
        Lists what needs attention if the key is revoked, and changes nothing. Requires the role `admin`.
      responses:
        '200':
          description: What depends on the key
          content:
            application/json:
              schema: {$ref: '#/components/schemas/KeyDependents'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '404': {$ref: '#/components/responses/NoKey'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/login:
    post:
      tags: [service]
      security: []
      operationId: logIn
      summary: Trade an ID token for a short-lived credential
      description: |
        The request needs no API key. The credential works like a key and its secret until `expires_at`. Its open
        requests, its links to ports and its tokens for E2B's sandboxes end then too.
      requestBody:
        required: true
        description: The body may have at most 40 KiB.
        content:
          application/json:
            schema: {$ref: '#/components/schemas/CredentialRequest'}
      responses:
        '200':
          description: The credential
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Credential'}
        '400': {$ref: '#/components/responses/BadBody'}
        '403': {$ref: '#/components/responses/Problem', description: 'The token is invalid, no access rule or several rules match it, or its holder is blocked (`forbidden`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later', description: 'The keys of the issuer are not available (`busy`), or the node has found no leader yet (`no_leader`).'}
  /v2/access:
    get:
      tags: [service]
      operationId: listAccess
      summary: List access rules, people and blocks
      description: |
        Requires the role `admin`.
      responses:
        '200':
          description: Who may log in, and who has work in the cluster
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Access'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/access/rules/{name}:
    parameters: [{name: name, in: path, required: true, description: 'The name of the rule, in the form of a team''s name.', schema: {type: string}}]
    put:
      tags: [service]
      operationId: setAccessRule
      summary: Create or replace an access rule
      description: |
        A change of anything but `life` revokes the old rule, which ends the credentials and stops the schedules of all
        who used it. Their work gets no more stored secrets, identity tokens or stored registry credentials. To remove a
        rule, revoke its `key`. Requires the role `admin`.
      parameters:
        - {name: replace, in: query, description: 'Confirms a change that stops schedules or other work, which is otherwise refused with 400.', schema: {type: boolean}}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/AccessTerms'}
            examples:
              staff:
                value: {issuer: 'https://id.example.com', audience: ecs, domain: example.com, team: research, role: run}
      responses:
        '200':
          description: The rule
          content:
            application/json:
              schema: {$ref: '#/components/schemas/AccessRule'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The cluster''s upgrade is not finalized (`upgrade_pending`), there are too many keys (`too_many`), or the rule was just removed (`stale`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/access/blocks:
    post:
      tags: [service]
      operationId: blockPerson
      summary: Block a person
      description: |
        Ends the person's credentials, stops their schedules, and refuses their logins. Their work gets no more stored
        secrets, identity tokens or stored registry credentials. Requires the role `admin`.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/BlockRequest'}
            examples:
              maria:
                value: {person: maria@example.com}
      responses:
        '200':
          description: The block
          content:
            application/json:
              schema: {$ref: '#/components/schemas/PersonBlock'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '409': {$ref: '#/components/responses/Problem', description: 'The cluster''s upgrade is not finalized (`upgrade_pending`), or there are too many blocks (`too_many`).'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    delete:
      tags: [service]
      operationId: unblockPerson
      summary: Lift the block of a person
      description: |
        The person's schedules continue, but earlier credentials stay invalid. Tasks and batches from before the block
        still get no stored secrets, identity tokens or stored registry credentials. Requires the role `admin`.
      parameters:
        - {name: person, in: query, required: true, description: The name of the person., schema: {type: string}}
      responses:
        '204': {description: The person may log in.}
        '400': {$ref: '#/components/responses/Problem', description: 'The name is missing or malformed (`bad_request`).'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '404': {$ref: '#/components/responses/Problem', description: 'The person was never blocked (`not_found`).'}
        '409': {$ref: '#/components/responses/Problem', description: 'The cluster''s upgrade is not finalized (`upgrade_pending`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/join/tokens:
    get:
      tags: [cluster]
      operationId: listJoinTokens
      summary: List join tokens
      description: |
        Lists the join tokens without their secrets. Requires the role `admin`. Used, withdrawn and expired tokens stay
        in the list until newer tokens replace them.
      responses:
        '200':
          description: All join tokens, without their secrets
          content:
            application/json:
              schema: {$ref: '#/components/schemas/TokenList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    post:
      tags: [cluster]
      operationId: makeJoinToken
      summary: Create a join token
      description: |
        Requires the role `admin`, and a control node with `--ca-key`. A join token lets a new node get its first
        certificate. One node can use the token, unless `uses` allows more nodes. Only this response has the token,
        because the cluster stores just a hash of the token.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/TokenRequest'}
            examples:
              agent: {value: {role: agent, ttl: 15m}}
      responses:
        '201':
          description: The new join token
          content:
            application/json:
              schema: {$ref: '#/components/schemas/IssuedToken'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '409': {$ref: '#/components/responses/Problem', description: 'The cluster already has the maximum number of join tokens that can still be used (`too_many`). The request needs a feature that an unfinished upgrade has not enabled yet (`upgrade_pending`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later', description: 'This control node does not have the CA''s key (`no_authority`). There is no leader (`no_leader`), the node is busy (`busy`), or the request was not completed in time (`outcome_unknown`).'}
  /v2/join/tokens/{id}:
    parameters: [{name: id, in: path, required: true, description: 'The id of the join token, or at least the first 6 digits of the id', schema: {type: string}}]
    delete:
      tags: [cluster]
      operationId: withdrawJoinToken
      summary: Withdraw a join token
      description: |
        Requires the role `admin`. Withdrawing a token a second time changes nothing. If a node has already used the
        token, the response is 409 `stale`. In that case, revoke the certificates of that node.
      responses:
        '200':
          description: 'The withdrawn join token'
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Token'}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '404': {$ref: '#/components/responses/Problem', description: 'No token has this id (`not_found`).'}
        '409': {$ref: '#/components/responses/Problem', description: 'A node has already joined with the token (`stale`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/join:
    post:
      tags: [cluster]
      security: []
      operationId: joinCluster
      summary: Join the cluster
      description: |
        Exchanges a join token for the first certificate of a new node. The request needs no API key, because the join
        token authorises it. The request must use HTTPS, unless it comes from the control node's own machine. The new
        node's id is derived from that node's public key. The same request may be repeated while the token is valid.
        Guard a join token for a control node carefully, because anyone who has it can get the CA's key, and thus
        control the whole cluster.
      requestBody:
        required: true
        description: The body may have at most 16 KiB.
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Admission'}
      responses:
        '201':
          description: The certificate, keys and addresses that the new node needs
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Admitted'}
        '400': {$ref: '#/components/responses/BadBody'}
        '403': {$ref: '#/components/responses/Problem', description: 'The token is unknown, used, expired or for another role (`token_refused`), or the request came without HTTPS (`forbidden`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later', description: 'This control node does not have the CA''s key (`no_authority`). There is no leader (`no_leader`), the node is busy (`busy`), or the request was not completed in time (`outcome_unknown`).'}
  /v2/revocations:
    get:
      tags: [cluster]
      operationId: listRevocations
      summary: List revoked certificates
      responses:
        '200':
          description: All revoked nodes and certificates
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RevocationList'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    post:
      tags: [cluster]
      operationId: revokeCertificate
      summary: Revoke certificates
      description: |
        Revokes one certificate, or all certificates that a node has received so far. Requires the role `admin`. As soon
        as a control node learns of the revocation, it refuses the certificate on all its ports, and closes the
        connections that were opened with the certificate. To return to the cluster, a revoked node needs a new join
        token.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/RevocationRequest'}
            examples:
              node: {value: {node: a1}}
              serial: {value: {serial: '0A:3F'}}
      responses:
        '201':
          description: The stored revocation
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Revocation'}
        '400': {$ref: '#/components/responses/BadBody'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsAdmin'}
        '404': {$ref: '#/components/responses/Problem', description: 'The cluster knows no such node, and `force` is not set (`not_found`).'}
        '409': {$ref: '#/components/responses/Problem', description: 'The cluster already has the maximum number of revoked certificates (`too_many`).'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/overview:
    get:
      tags: [service]
      operationId: getOverview
      summary: Get the overview
      description: |
        Summarizes the caller's current tasks and the tasks of the last hour, as the dashboard shows them. Operators
        also get the nodes, grouped by zone. The call works while the cluster has no leader. The counts include tasks
        that have been deleted since.
      parameters:
        - name: hours
          in: query
          description: Adds `periods` and `total` for this many hours before now.
          schema: {type: integer, minimum: 1, maximum: 24}
        - name: owner
          in: query
          description: 'The API key whose tasks you want to see, or `*` for all keys. You need the role `operate` to see the tasks of other keys.'
          schema: {type: string}
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {description: The overview., content: {application/json: {schema: {$ref: '#/components/schemas/Overview'}}}}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead', description: 'The key has the role `backup`, or `owner` names other keys and the caller lacks the role `operate` (`forbidden`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/dashboard/links:
    post:
      tags: [service]
      operationId: createDashboardLink
      summary: Create a sign-in link
      description: Returns a link that signs a browser in to the dashboard with the caller's key. The link can be used once, within a minute, on any control node.
      parameters:
        - $ref: '#/components/parameters/cid'
      responses:
        '201': {description: The sign-in link, content: {application/json: {schema: {$ref: '#/components/schemas/DashboardLink'}}}}
        '400': {$ref: '#/components/responses/BadAction'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRead'}
        '409': {$ref: '#/components/responses/Problem', description: 'The key has created 20 links in the last minute (`too_many`), or an upgrade of the control nodes has not been finalized (`upgrade_pending`).'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/logs:
    get:
      tags: [service]
      operationId: findLogs
      summary: Find the logs of a request
      description: |
        Collects the log lines of one request from all nodes. A caller gets only the lines of its own requests and
        tasks. An operator gets the lines of all callers. Nodes keep the last few MiB of their logs in memory. A node
        that does not respond within 3 s is listed in `silent`. Lines are ordered by the clocks of the nodes that wrote
        them. Anything that looks like a secret is removed.
      parameters:
        - name: cid
          in: query
          required: true
          description: 'The correlation id, as returned in `X-Correlation-ID`.'
          schema: {type: string, pattern: '^[A-Za-z0-9._-]{1,64}$'}
        - name: limit
          in: query
          description: The maximum number of lines. If there are more lines, the newest are returned.
          schema: {type: integer, minimum: 1, maximum: 5000, default: 1000}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The log lines that were found
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LogList'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v1.1/tasks:
    post:
      tags: [v1]
      operationId: runTaskV11
      summary: Run a task (1.1)
      description: |
        The response comes when the task has finished. Tasks have network access (egress), Docker's default capabilities
        and 1 GiB of memory. A task keeps up to 64 MiB of stdout and of stderr. If the `max_result` of the cluster or of
        the key is lower, that limit applies instead. If a stream was truncated, the response carries `X-ECS-Truncated`.
        With an `Idempotency-Key` the same request may be repeated, on any node, and gets the same response. The path
        may end with a slash.
      parameters: &v1parameters
        - $ref: '#/components/parameters/idempotencyKey'
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        description: The body may have at most 5 KiB.
        content:
          application/json:
            schema: {$ref: '#/components/schemas/TaskRequestV11'}
            examples:
              hello:
                value: {docker_image: 'ecs-demo/busybox:1', cmd: [echo, hello]}
      responses: &v1responses
        '201':
          description: The program has ended. With the outcome `oom_killed`, the exit code is 137.
          headers:
            X-ECS-Truncated: {description: 'The streams that were truncated, in the form `stdout=<bytes>, stderr=<bytes>`', schema: {type: string}}
            Server-Timing: {description: 'The durations of the task''s steps', schema: {type: string}}
          content:
            application/json:
              schema: {$ref: '#/components/schemas/TaskResultV1'}
        '400': {$ref: '#/components/responses/BadTask'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '429': {$ref: '#/components/responses/Limited', description: 'The API key or the caller''s IP address sends too many requests (`rate_limited`), or too many of the key''s tasks are queued (`quota_exceeded`).'}
        '403': {$ref: '#/components/responses/NeedsRun', description: 'The key''s role or quotas forbid the task (`forbidden`), or the registry refuses the caller''s credentials (`image_denied`).'}
        '404': {$ref: '#/components/responses/Problem', description: 'The image does not exist, or it is private and `creds` is missing (`image_not_found`).'}
        '409': {$ref: '#/components/responses/Problem', description: 'The task was cancelled (`cancelled`). The `Idempotency-Key` was already used with a different request (`key_conflict`).'}
        '410': {$ref: '#/components/responses/OutputLost'}
        '408': {$ref: '#/components/responses/TooSlow'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {$ref: '#/components/responses/Encoded'}
        '422': {$ref: '#/components/responses/Problem', description: 'The program could not be started (`start_failed`), or the image can''t be used (`image_invalid`).'}
        '502': {$ref: '#/components/responses/Problem', description: 'No registry can be reached (`image_unavailable`).'}
        '503': {$ref: '#/components/responses/Later', description: 'The cluster has no capacity for the task (`queue_full`, `queue_expired`, `unschedulable`), or its node failed (`node_lost`, `interrupted`, `unreachable`). The object store fails (`store_unavailable`). There is no leader (`no_leader`), the node is busy (`busy`), or the request was not completed in time (`outcome_unknown`).'}
        '504': {$ref: '#/components/responses/Problem', description: 'The program (`timed_out`), the pull of its image (`pull_timed_out`) or the whole task (`deadline_exceeded`) took too long.'}
  /v1.0/tasks:
    post:
      tags: [v1]
      operationId: runTaskV10
      summary: Run a task (1.0)
      description: This route works like `POST /v1.1/tasks`, but the image's tag is a separate field. The path may end with a slash.
      parameters: *v1parameters
      requestBody:
        required: true
        description: The body may have at most 5 KiB.
        content:
          application/json:
            schema: {$ref: '#/components/schemas/TaskRequestV10'}
            examples:
              hello:
                value: {docker_image: ecs-demo/busybox, tag: '1', cmd: [echo, hello]}
      responses: *v1responses
  /v1.1/_version:
    get:
      tags: [v1]
      operationId: getVersionV11
      summary: Get the version (1.1)
      responses: &versionResponses
        '200':
          description: The version of ECS on the responding node
          content:
            application/json:
              schema: {$ref: '#/components/schemas/VersionV1'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v1.0/_version:
    get:
      tags: [v1]
      operationId: getVersionV10
      summary: Get the version (1.0)
      responses: *versionResponses
  /v1.1/_noop:
    get:
      tags: [v1]
      operationId: doNothingV11
      summary: Do nothing (1.1)
      description: This route does nothing. Use it to measure the round-trip time to a control node.
      responses: &noopResponses
        '200':
          description: An empty result
          content:
            application/json:
              schema: {$ref: '#/components/schemas/NoopV1'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v1.0/_noop:
    get:
      tags: [v1]
      operationId: doNothingV10
      summary: Do nothing (1.0)
      description: This route does nothing. Use it to measure the round-trip time to a control node.
      responses: *noopResponses
  /v1.1/_health:
    get:
      tags: [v1]
      operationId: getHealthV11
      summary: Get the health (1.1)
      parameters: &healthParameters
        - name: quick
          in: query
          description: 'With `false`, the field `details` of the response has the health of each part of the service.'
          schema: {enum: ['true', 'false'], default: 'true'}
      responses: &healthResponses
        '200':
          description: The status is green, so the service is healthy
          content: &healthContent
            application/json:
              schema: {$ref: '#/components/schemas/HealthV1'}
        '400': {$ref: '#/components/responses/BadParameter'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsRun'}
        '429': {$ref: '#/components/responses/Limited'}
        '503':
          description: 'The status is red, because no agent can run a task, or because this control node cannot serve requests'
          content: *healthContent
  /v1.0/_health:
    get:
      tags: [v1]
      operationId: getHealthV10
      summary: Get the health (1.0)
      parameters: *healthParameters
      responses: *healthResponses

  /metrics:
    get:
      tags: [service]
      operationId: getMetrics
      summary: Get Prometheus metrics
      responses:
        '200': {description: The metrics in the text format of Prometheus, content: {text/plain: {}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/NeedsOperate'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /openapi.yaml:
    get: {tags: [service], operationId: getDescription, security: [], summary: Get the OpenAPI file, responses: {'200': {description: The description of the API in the format OpenAPI 3.1, content: {application/yaml: {}}}, '429': {$ref: '#/components/responses/Limited'}}}
  /docs:
    get: {tags: [service], operationId: getDocumentation, security: [], summary: Get the API reference, responses: {'200': {description: The API reference as a web page, content: {text/html: {}}}, '429': {$ref: '#/components/responses/Limited'}}}
  /:
    get:
      tags: [service]
      operationId: getIndex
      security: []
      summary: Get the index
      description: |
        Returns links to the documentation. A client that accepts `text/html` is redirected to the dashboard under
        `/ui/`. The dashboard has the same permissions as the API key with which you sign in. The dashboard's URLs are
        meant for people, and may change.
      responses:
        '200': {description: 'The version of ECS, and the paths of the documentation and the dashboard', content: {application/json: {schema: {$ref: '#/components/schemas/Index'}}}}
        '303': {description: A redirect to the dashboard}
        '429': {$ref: '#/components/responses/Limited'}

components:
  securitySchemes:
    basic: {type: http, scheme: basic, description: 'Send the API key as the user name, and its secret as the password.'}

  parameters:
    taskID: {name: id, in: path, required: true, description: The id of the task., schema: {type: string}}
    commandName: {name: name, in: path, required: true, description: The name of the command., schema: {type: string}}
    commandWait: {name: wait, in: query, allowEmptyValue: true, description: 'How long to wait until the command has ended, at most 1h. If the parameter has no value, the request waits for 60s.', schema: {$ref: '#/components/schemas/Duration'}}
    filePath: {name: path, in: query, required: true, description: 'The path in the container, in UTF-8. The path may be relative to the task''s working directory, or begin with `~` for the user''s home.', schema: {type: string, maxLength: 4095}}
    fileUser: {name: user, in: query, description: 'The user whose permissions apply to the call, as a name or uid, optionally with `:group`. The default is the task''s user.', schema: {type: string}}
    port: {name: port, in: path, required: true, description: The TCP port., schema: {type: integer, minimum: 1, maximum: 65535}}
    scheduleName: {name: name, in: path, required: true, description: 'The name of the schedule', schema: {type: string, pattern: '^[A-Za-z1-9][A-Za-z0-9_.-]{0,127}$'}}
    scheduleOwner: {name: owner, in: query, description: 'The API key or team that the schedule belongs to, by default the caller. You need the role `operate` for another owner.', schema: {type: string}}
    batchID: {name: id, in: path, required: true, description: The id of the batch., schema: {type: string}}
    nodeID: {name: id, in: path, required: true, description: 'The node''s id or name.', schema: {type: string}}
    wait:
      name: wait
      in: query
      allowEmptyValue: true
      description: 'How long to wait for the task or batch, at most 1h. If the parameter has no value, the request waits for 60s. In the submission of a task, `wait` also lowers the default queue timeout to 60s, not counting up to 30m in which a machine is coming.'
      schema: {$ref: '#/components/schemas/Duration'}
    maxInline:
      name: max_inline
      in: query
      description: 'How much of stdout and of stderr the response may include, up to 64MiB. In a request with `wait`, the default is 1MiB. The task''s node may have kept less.'
      schema: {$ref: '#/components/schemas/Size'}
    idempotencyKey:
      name: Idempotency-Key
      in: header
      description: 'A value of your choice that makes the request safe to repeat. A request with the same key and the same body returns the same task or batch, on any control node, until that task or batch is deleted. A request with the same key and another body gets the error `key_conflict`.'
      schema: {type: string, minLength: 1, maxLength: 255}
    partial:
      name: X-ECS-Partial
      in: header
      description: With `true`, the caller accepts output of which a part is missing.
      schema: {type: string}
    attached:
      name: X-ECS-Attached
      in: header
      description: |
        With `true`, the client gets all output of its own task, even beyond `max_output`. The
        program waits while the client is more than 16 MiB behind. If the client reads nothing for
        a minute, or stays disconnected for 30 s, the program continues and the client misses output.
        In a submission, the header announces that the client will attach at once, so the program
        waits in the same way before the client has connected. The header has no effect for a key with the role `read`.
      schema: {type: string}
    awaited:
      name: X-ECS-Awaited
      in: header
      description: |
        With `true`, the client announces that it will wait for the result in a further request. The task then counts
        as a waiting call, as with `wait`. It is not refused when detached tasks have used up the room for results, and
        it may be deleted early once the client has got the result, unless it has a `retention`. Without the header, a task
        that has no `retention`, `webhook` or `outputs` may be deleted early once the key that submitted it has got all its
        output from a `GET` with `wait`. A request with `max_inline=0` does not count for that.
      schema: {type: string}
    cid:
      name: X-Correlation-ID
      in: header
      description: The id by which you can find the request in the logs. By default, the request gets a new id.
      schema: {type: string, pattern: '^[A-Za-z0-9._-]{1,64}$'}

  responses:
    AcceptedTask:
      description: 'The task, which has not finished yet'
      headers:
        Location: {description: The URL of the task, schema: {type: string}}
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Task'}
    FinishedTask:
      description: The task
      headers:
        Server-Timing: {description: 'The durations of a finished task''s steps', schema: {type: string}}
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Task'}
    Schedule:
      description: The schedule
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Schedule'}
    Batch:
      description: The batch
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Batch'}
    Node:
      description: The node
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Node'}
    Command:
      description: The command
      headers:
        Location: {description: 'The URL of the command. Only the response to the request that starts the command has this header.', schema: {type: string}}
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Exec'}
    # The description of an error names its codes. An operation may replace it, beside its $ref.
    Problem:
      description: The request is refused for a reason that only this operation has.
      content: &problem
        application/problem+json:
          schema: {$ref: '#/components/schemas/Problem'}
    BadParameter:
      description: 'A parameter is unknown, or a parameter or header has a wrong value (`bad_request`).'
      content: *problem
    BadAction:
      description: 'A parameter is unknown or wrong, or the body is neither empty nor `{}` (`bad_request`, `invalid_task`).'
      content: *problem
    BadBody:
      description: 'The body is not one JSON document, or a parameter is wrong (`bad_request`). Or fields of the body are wrong, and `errors` names each wrong field (`invalid_task`).'
      content: *problem
    BadTask:
      description: 'The body is not valid JSON, or a parameter is wrong (`bad_request`). Fields of the task are wrong, and `errors` names each wrong field (`invalid_task`). The image is not named by repository and tag or digest (`image_ref`).'
      content: *problem
    NeedsRead:
      description: 'The key has the role `backup` (`forbidden`).'
      x-role: read
      content: *problem
    NeedsRun:
      description: 'The key has none of the roles `run`, `operate` and `admin` (`forbidden`).'
      x-role: run
      content: *problem
    NeedsOperate:
      description: 'The key has neither the role `operate` nor `admin` (`forbidden`).'
      x-role: operate
      content: *problem
    NeedsBackup:
      description: 'The key has neither the role `backup` nor `admin` (`forbidden`).'
      x-role: backup
      content: *problem
    NeedsAdmin:
      description: 'The key does not have the role `admin` (`forbidden`).'
      x-role: admin
      content: *problem
    NoTask:
      description: 'The task does not exist, was deleted, or belongs to another owner (`not_found`).'
      content: *problem
    NoCommand:
      description: 'There is no such task or command, or the command has ended and the call needs a running command (`not_found`).'
      content: *problem
    NoPath:
      description: 'There is no such task (`not_found`), or its container has no such path (`no_path`).'
      content: *problem
    BadFile:
      description: 'A parameter is wrong, the container has no such user, or the call does not suit the type of the file, for example because it reads a directory as a file (`bad_request`, `invalid_task`).'
      content: *problem
    NotRunning:
      description: 'The task has finished (`not_running`), is paused (`paused`), was paused or moved during the call (`restarted`), has lost processes or changes since the last call (`rolled_back`), has a start command that has failed (`start_command_failed`), accepts no commands (`no_exec`), or has too many calls in progress (`too_many`).'
      content: *problem
    NoAccess:
      description: 'The user may not use the file in this way (`permission_denied`). The task has finished (`not_running`), is paused (`paused`), was paused or moved during the call (`restarted`), has lost processes or changes since the last call (`rolled_back`), has a start command that has failed (`start_command_failed`), accepts no commands (`no_exec`), or has too many calls in progress (`too_many`).'
      content: *problem
    NoSpace:
      description: 'The file system in the container is full (`no_space`).'
      content: *problem
    NotReached:
      description: 'The task still waits for a node or its image (`not_ready`), or the task''s machine does not respond (`unreachable`). The container has not completed the call (`call_incomplete`), or serves too many other file calls (`file_calls_busy`). A command has not read its large `stdin` yet (`input_unread`), or has a later reader with the same id (`reader_replaced`). The code interpreter was killed (`interpreter_failed`). The control node is busy or is shutting down (`busy`), or the control node does not know the task and has no leader to ask (`no_leader`, `outcome_unknown`). Try again.'
      headers:
        Retry-After: {description: After how many seconds to try again, schema: {type: integer}}
      content: *problem
    NoBatch:
      description: 'The batch does not exist, was deleted, or belongs to another owner (`not_found`).'
      content: *problem
    NoNode:
      description: 'No node has this id or name (`not_found`).'
      content: *problem
    NoKey:
      description: 'The cluster stores no such API key (`not_found`). Keys from an htpasswd file can''t be changed through the API.'
      content: *problem
    TooSlow:
      description: 'The body did not arrive in the time allowed for its size, and nothing was done (`too_slow`).'
      content: *problem
    TooLarge:
      description: 'The body, or a value in the body, exceeds its limit (`too_large`). The field `detail` names the limit.'
      content: *problem
    Encoded:
      description: 'The request has a `Content-Encoding` (`unsupported_encoding`). Send the body uncompressed, and without that header.'
      content: *problem
    OutputLost:
      description: 'The task''s result is still valid, but its output is no longer available (`output_lost`).'
      content: *problem
    BadRange:
      description: 'The range starts beyond the end of the bytes that the cluster has kept (`range_not_satisfiable`).'
      content: *problem
    Unschedulable:
      description: 'No node could ever run the task, for example because no node has as much memory as the task requests (`unschedulable`).'
      content: *problem
    Unauthorized:
      description: 'The API key or its secret is missing or not valid (`unauthorized`). The field `detail` says what is wrong.'
      headers:
        WWW-Authenticate: {schema: {type: string}, description: 'Asks for HTTP Basic authentication in the realm `ecs`'}
      content:
        application/problem+json:
          schema: {$ref: '#/components/schemas/Problem'}
    Limited:
      description: 'The API key or the caller''s IP address has reached a limit on requests (`rate_limited`). The field `limit` names that limit.'
      headers:
        Retry-After:
          description: >-
            After how many seconds to try again. If a queue or another resource is full, the service measures how fast
            capacity becomes free. It then gives each caller a different time, so that the callers do not all return at
            once. The value is between 1 s and 5 min. With the error `no_room`, the value is always 1 min.
          schema: {type: integer}
      content:
        application/problem+json:
          schema: {$ref: '#/components/schemas/Problem'}
    Later:
      description: 'There is no leader (`no_leader`), the node is busy (`busy`), or the request was not completed in time (`outcome_unknown`). Try again, or use another node.'
      headers:
        Retry-After: {description: 'After how many seconds to try again. The value is chosen in the same way as for the status 429.', schema: {type: integer}}
      content:
        application/problem+json:
          schema: {$ref: '#/components/schemas/Problem'}

  schemas:
    Index:
      type: object
      additionalProperties: false
      required: [version, documentation, openapi]
      properties:
        version: {type: string, description: 'The version of ECS on the responding node'}
        documentation: {type: string, description: The path of the API reference}
        openapi: {type: string, description: The path of the OpenAPI description}
        dashboard: {type: string, description: The path of the dashboard. The field is absent if the node serves no dashboard.}
    LogList:
      type: object
      additionalProperties: false
      required: [cid, lines, truncated, asked, silent]
      properties:
        cid: {type: string, description: 'The correlation id that was searched for'}
        lines:
          type: array
          description: The log lines, oldest first. A line may have more fields than those that are listed here.
          items:
            type: object
            required: [time, level, msg, cid]
            properties:
              time: {type: string, format: date-time, description: 'When the line was written, by the clock of its node'}
              level: {enum: [DEBUG, INFO, WARN, ERROR], description: 'How serious the event is'}
              msg: {type: string, description: 'What happened, as human-readable text'}
              cid: {type: string, description: 'The correlation id of the request that caused the line'}
              node: {type: string, description: The node that wrote the line.}
              daemon: {type: string, description: 'The program that wrote the line, such as `ecs-control`'}
              owner: {type: string, description: 'The key or team that the request or task belongs to, if any'}
              task: {type: string, description: 'The id of the task that the line is about, if any'}
              attempt: {type: integer, description: 'The number of the attempt that the line is about, if any'}
              trace: {type: string, description: The W3C trace id of the request}
        truncated: {type: boolean, description: Whether older lines were left out}
        asked: {type: integer, description: How many nodes were asked for their log lines}
        silent:
          type: array
          description: The nodes that did not respond
          items:
            type: object
            additionalProperties: false
            required: [node, role, detail]
            properties:
              node: {type: string, description: 'The permanent id of the node'}
              role: {enum: [control, agent], description: 'Whether the node manages the cluster (`control`) or runs tasks (`agent`)'}
              detail: {type: string, description: 'Why the log lines of the node are missing, as human-readable text'}
    Duration: {type: string, description: 'A duration in Go''s format. A request may also use the unit `d`, which is 24 hours.', examples: [90s, 5m, 1h30m]}
    Size:
      description: 'A number of bytes, as a plain number or with a unit (KiB, MiB, GiB, TiB, KB, MB, GB, TB, B). A response uses the largest binary unit in which the size is a whole number.'
      type: [string, integer]
      examples: [128MiB, 1GiB, 1048576]
    CPU:
      description: 'A number of CPU cores with at most three decimals, or thousandths of a core as a string such as "250m". A response always uses the number.'
      type: [number, string]
      examples: [0.25, 250m]
    State: {enum: [pending, assigned, running, finished]}
    Outcome:
      enum: [exited, timed_out, oom_killed, cancelled, image_not_found, image_denied, image_unavailable, image_invalid, pull_timed_out, start_failed, queue_expired, deadline_exceeded, interrupted, node_lost]
      description: How a finished task has ended
      x-enumDescriptions:
        exited: The program exited, with the code in `exit_code`.
        timed_out: The program was still running after `timeouts.run`.
        oom_killed: The program was killed for memory, or exited with 0 after another process was.
        cancelled: A caller cancelled the task.
        image_not_found: The image does not exist.
        image_denied: The registry refused access to the image.
        image_unavailable: The registry could not be reached.
        image_invalid: The image can't be used.
        pull_timed_out: Pulling the image took longer than `timeouts.pull`.
        start_failed: The program could not be started, for example because the command does not exist.
        queue_expired: No node became free within `timeouts.queue`.
        deadline_exceeded: The task, including waiting and retries, took longer than `timeouts.total`. Or a sandbox was unused for `timeouts.idle`, or was paused for longer than `timeouts.paused`.
        interrupted: A fault on the node interrupted the task, and the task had no retries left.
        node_lost: The node was lost, and the task had no retries left.

    TaskRequest:
      type: object
      additionalProperties: false
      required: [image]
      description: |
        A field that is null is treated as absent.
      properties:
        image: {type: string, description: 'The image, as a repository with a tag or digest. An image id is not accepted. The default tag is `latest`.'}
        pull:
          enum: [always, missing, never]
          description: |
            When the node asks the registry for the image. With `always`, the node asks before every attempt. With
            `missing`, which is the default, it asks only if it does not have the image. With `never`, it does not ask.
        command: {type: array, minItems: 1, items: {type: string}, description: 'Replaces the image''s CMD. One argument has at most 131071 bytes.'}
        entrypoint: {type: array, items: {type: string}, description: 'Replaces the image''s ENTRYPOINT. An empty list removes the ENTRYPOINT.'}
        env: {type: array, items: {type: string, pattern: '^[^=]+='}, description: 'Environment variables, each written as `KEY=value`'}
        secret_env: {type: array, items: {type: string, pattern: '^[^=]+='}, description: 'Secret environment variables, each written as `KEY=value`. They are stored encrypted and never returned.'}
        secrets:
          type: array
          items: {type: string}
          maxItems: 100
          description: |
            The stored secrets that the task gets, each written as `NAME` or `VARIABLE=NAME`. The variable of a secret with
            hosts has only a placeholder, and the task must be allowed to reach those hosts. For such a task, the network
            `egress` becomes the allowlist `*`.
        identity:
          type: array
          items: {type: string}
          maxItems: 10
          description: |
            The OpenID Connect tokens that the task gets, each written as `NAME=AUDIENCE`. A token is in the file
            `/.ecs/identity/NAME`, and is renewed while the task runs. The names `google` and `aws` need no audience,
            and also set the variables that the libraries of that cloud read.
        datasets:
          type: array
          items: {type: string}
          maxItems: 16
          description: |
            The data sets that are mounted read-only in the container, each written as `NAME:PATH`. The task runs on a
            node whose operator has opened all of these names to the caller's team. A path must be absolute, must not
            be in /proc, /sys, /dev or /.ecs, and must not overlap with another data set, a file or an output.
        workdir: {type: string, pattern: '^/', description: 'The program''s working directory. The path must be absolute, must not contain `..`, and must not be in /proc or /sys.'}
        user: {type: string, description: 'The user that runs the program, as a name or id, optionally with `:group` or `:gid`.'}
        stdin: {$ref: '#/components/schemas/Content', description: 'The program''s whole standard input. This field cannot be combined with `open_stdin` or `tty`.'}
        open_stdin:
          type: boolean
          description: |
            Keeps the program's standard input open for callers that attach. Input that was sent to a lost attempt can't
            be sent again, so this field changes the default of `delivery` to `at_most_once`.
        tty_size:
          type: object
          additionalProperties: false
          description: 'The terminal''s size when the program starts. The default is 24 rows and 80 columns. This field needs `tty`.'
          properties:
            rows: {type: integer, minimum: 1, maximum: 65535, description: 'Height in lines'}
            cols: {type: integer, minimum: 1, maximum: 65535, description: 'Width in characters'}
        tty: {type: boolean, description: 'Gives the program a terminal, so that all its output goes to stdout.'}
        files:
          type: array
          maxItems: 64
          description: 'Files that are written into the container before the program starts. They are written as the program''s user. The whole request body may have at most 256 KiB.'
          items:
            type: object
            additionalProperties: false
            required: [path, content]
            properties:
              path: {type: string, pattern: '^/', description: 'The path of the file in the container. The path must be absolute, must not have the elements `.` or `..`, and must not be in /proc, /sys or /.ecs.'}
              mode: {type: string, pattern: '^0?[0-7]{1,3}$', description: 'The permission bits in octal. The default is 0644.'}
              content: {$ref: '#/components/schemas/Content'}
        files_tar:
          $ref: '#/components/schemas/Content'
          description: |
            A tar archive with files for the container, plain or compressed with gzip, in the same format as for
            `PUT /v2/tasks/{id}/files`. The archive has to fit into the request. The cluster keeps the archive encrypted
            until the task has finished, so a lost attempt is repeated without the caller's help. The archive is
            unpacked before `files` are written. Only the task's node checks the archive, and an invalid archive ends
            the task as `start_failed`. This field cannot be combined with `await_files`.
        await_files: {type: boolean, description: 'The program starts only when you have sent additional files, up to 4 GiB, with `PUT /v2/tasks/{id}/files`.'}
        exec:
          type: boolean
          description: |
            Lets the task's key or team run commands in the task's container, copy files and connect to ports while the
            task runs. The task needs at least 32MiB of memory, and `resources.pids` must be at least 32.
        idle:
          type: boolean
          description: |
            Makes the task a sandbox, which has no program of its own, and runs until it is cancelled or reaches its
            `deadline`. This field implies `exec` and `at_most_once`. It cannot be combined with `command`,
            `entrypoint`, `stdin`, `open_stdin`, `tty` or `retry`, and is not allowed in a batch. A sandbox has other
            defaults in `timeouts`: `total` is 1h, `run` is the longest time that the key may ask for, and `grace` is
            0s.
        on_deadline: {enum: [end, pause], description: 'What happens to a sandbox at its `deadline`. With `end`, the sandbox ends and its files are deleted. Without this field, the sandbox is paused if the cluster can save it, and its files stay for its `retention`. These files do not count towards the quota on stored bytes, but have a limit of their own (the setting `max_default_pauses`). If that is reached, a sandbox in use is saved within three quarters of the quota. A sandbox with `outputs` or a `webhook` ends instead, unless it has been paused before. If the sandbox cannot be saved, the response to its submission has a `warning`. With `pause`, the sandbox is paused as by `POST /v2/tasks/{id}/pause`, which needs an object store. With both `pause` and `auto_resume`, a sandbox that is in use (see `timeouts.idle`) gets a later deadline instead, as far as `timeouts.run` and the quota on run time allow. For this purpose, the sandbox still counts as in use for a period after its last call. The period is the duration with which the deadline was last set. It is at least 2s, and at most `timeouts.idle`, or at most 5m if the sandbox has no idle timeout.'}
        auto_resume: {type: boolean, description: 'If the sandbox is paused, a call on its commands, files or ports resumes the sandbox, instead of failing with the error `paused`.'}
        save_every: {$ref: '#/components/schemas/Duration', description: 'How often the changed files of a running sandbox are saved, so that the sandbox can resume after the loss of its machine. The interval is at least `1s`, and `0s` turns these saves off. The field needs `idle` and an object store. The default is `5m` if `on_deadline` is `pause`, and otherwise `0s`. The first save comes in the second half of the first interval. After a slow save, the next save waits for as long as the slow save took, up to 5 minutes. Unless `on_deadline` is `pause`, saves stop while the owner has used over three quarters of its quota on stored bytes.'}
        public_ports: {type: array, maxItems: 64, items: {type: integer, minimum: 0, maximum: 65535}, description: 'The ports that anybody may reach at their HTTP addresses, without a secret link. 0 stands for all ports. This field needs `exec` or `idle`, and the cluster''s setting `allow_public_ports`.'}
        port_host: {type: string, maxLength: 255, description: 'The value of the header `Host` in requests to the task''s HTTP servers, for example `localhost:${PORT}`. By default, the header has the HTTP address of the port. This field needs `exec` or `idle`.'}
        files_digest:
          type: string
          maxLength: 128
          pattern: '^[ -~]*$'
          description: |
            A text of the caller's choice that identifies the files of `files_tar` or `await_files`, such as a hash of
            their names and contents. The digest is not stored. When the cluster compares requests with the same
            `Idempotency-Key`, it compares the digest instead of those two fields. So requests with different digests
            count as different, and requests with different archives but the same digest count as the same.
        outputs:
          type: array
          maxItems: 32
          uniqueItems: true
          items: {type: string, maxLength: 1024, pattern: '^/.'}
          description: |
            The files and directories to keep when the program has ended. They are kept even if the program timed out,
            ran out of memory or was cancelled. The paths must be absolute, must not have the elements `.` or `..`, must
            not be inside each other, and must not be in /proc, /sys, /dev or /.ecs. The files are kept as one tar
            archive, which `GET /v2/tasks/{id}/outputs` returns. The archive has at most `max_outputs` bytes and 65,536
            entries, or 1,048,576 entries in a cluster with an object store. A file that does not fit is left out and
            named in `outputs.left_out`, and the other files are kept. A sparse file counts with its whole length. A
            path that is a symbolic link is followed. A path that does not exist is not an error.
        resources:
          description: What the task reserves, and its limits
          type: object
          additionalProperties: false
          properties:
            cpu: {$ref: '#/components/schemas/CPU', description: 'How many cores the task reserves. The default is 0.25, or 0.01 with `idle`.'}
            cpu_limit: {$ref: '#/components/schemas/CPU', description: 'How many cores the task may use. The default is 1, or `cpu` if that is more.'}
            memory: {$ref: '#/components/schemas/Size', description: 'How much memory the task may use, at least 6MiB. The default is 256MiB, or `memory_reservation` if that is more.'}
            memory_reservation: {$ref: '#/components/schemas/Size', description: 'How much memory the task reserves, at least 1MiB. The default is the value of `memory`. A lower value is refused with 403, unless the cluster has the setting `overbook_memory`. If a task uses more than it has reserved, one of its processes may be killed when the node runs short of memory.'}
            pids: {type: integer, minimum: 1, maximum: 4096, description: How many processes and threads the task may have. The default is 256.}
            gpus: {type: integer, minimum: 0, maximum: 64, description: 'How many whole GPUs the task has to itself. The default is 0. A task with GPUs cannot run in gVisor.'}
            shm: {$ref: '#/components/schemas/Size', description: 'The size of /dev/shm. Files in /dev/shm count as memory, so the default is the memory limit. With `idle`, the size always stays below the memory limit.'}
            disk: {$ref: '#/components/schemas/Size', description: 'How much the program may write into its container''s files, at least 1MiB. At that limit, the program is killed (see the task''s field `exceeded`), or its writes fail. By default, the program may write as much as the node has space for.'}
        ulimits:
          type: array
          items: {type: string, pattern: '^(core|cpu|data|fsize|memlock|nofile|nproc|stack)=-?[0-9]+(:-?[0-9]+)?$'}
          description: 'The limits of each process, as for `docker run --ulimit`. For example, `nofile=1024:2048` sets the soft and the hard limit of open files, and `memlock=-1` removes both limits of locked memory.'
        capabilities: {enum: [none, docker], description: 'With `docker`, a program that runs as root has the Linux capabilities that Docker gives every container. The default is `none`.'}
        cap_add: {type: array, items: {type: string}, description: 'Additional Linux capabilities, such as `NET_RAW`. `ALL` stands for all capabilities that a task may have, which are Docker''s default capabilities.'}
        allow_oom_kills: {type: boolean, description: 'Lets the task succeed if its program exits with 0 although another process was killed for memory, or in a shortage of its node. A sandbox does not need this field.'}
        allow_setuid: {type: boolean, description: 'Lets `sudo`, other setuid programs and files with capabilities gain the privileges that root has in this task, and no more. This needs the capabilities `SETGID` and `SETUID`. Unless `cap_add` has both, the default of `capabilities` therefore becomes `docker`. A file that is marked with a capability which the task lacks cannot be executed. In gVisor, this field needs a runsc with `--allow-suid`.'}
        network: {enum: [none, egress, hosts], description: 'The task''s network mode. With `none`, which is the default, the task has no network. With `egress`, the program can open connections to other hosts. With `hosts`, it can connect only to the hosts in `allow_hosts`.'}
        allow_hosts: {type: array, maxItems: 1000, items: {type: string}, description: 'The egress allowlist, which names the hosts that the task may reach, such as `example.com`, `*.example.org:22` or `192.0.2.0/24`. A name without a port allows the ports 80 and 443. Even an empty list makes `hosts` the default of `network`. No other network mode can have an allowlist.'}
        isolation: {enum: [default, gvisor], description: 'With `gvisor` the program does not use its machine''s kernel directly. The task needs a node that has gVisor.'}
        timeouts:
          description: The timeouts for the steps of the task
          type: object
          additionalProperties: false
          properties:
            queue: {$ref: '#/components/schemas/Duration', description: 'How long the task may wait for a node. The default is 24h, or 60s if the submission has `wait`.'}
            pull: {$ref: '#/components/schemas/Duration', description: How long pulling the image may take. The default is 5m.}
            run: {$ref: '#/components/schemas/Duration', description: How long the program may run. The default is 5m.}
            total: {$ref: '#/components/schemas/Duration', description: 'How long the whole task may take, with all its attempts. By default there is no limit.'}
            paused: {$ref: '#/components/schemas/Duration', description: 'How long a sandbox may stay paused before it ends and its files are deleted. The default is 720h (30 days), or the value of `retention` if nobody has ever asked for a pause. The maximum is 8760h.'}
            idle: {$ref: '#/components/schemas/Duration', description: 'How long a sandbox may be unused before it is paused or ends, as `on_deadline` says. The value is from 1s to 168h, and by default there is no idle timeout. If this field is set, the default of `total` is the value of `run`. A sandbox is in use while a client waits for a command or for code, or has a terminal or a connection to a port open. It is also in use during file calls, commits and forks. Background processes, watches and periodic saves do not count as use. Neither does reading the task, its metrics, or its lists of commands and processes. The idle time starts again at a resume, at a move and at a restart of the agent.'}
            grace: {$ref: '#/components/schemas/Duration', description: 'How long the program may run after its `stop_signal` before it is killed. The default is 10s, and the maximum is 1h. 0s kills the program at once. The grace period ends early if the task''s lease expires.'}
        stop_signal: {type: string, description: 'The signal that the program gets when the task reaches `timeouts.run` or `timeouts.total`, or is cancelled. Give the signal''s name or number. The default is the image''s STOPSIGNAL, or SIGTERM if the image has none. Only the main process gets the signal.'}
        retry:
          description: The rules for running the task again after a failure
          type: object
          additionalProperties: false
          properties:
            infrastructure: {type: integer, minimum: 0, maximum: 10, description: 'How many times the task is run again after an attempt was lost to a failure of the service (`node_lost`, `interrupted`). The default is 3. The retry runs on another node if possible. The first retry starts at once. Later retries wait for a delay that begins at `backoff` (1s) and doubles up to 30s.'}
            program:
              type: integer
              minimum: 0
              maximum: 10
              description: |
                How many times a failed program is run again. The default is 0. A program has failed if it has `exited`
                with a code other than 0, or with one of `on_exit_codes` if that field is set. The outcomes `oom_killed`
                and `timed_out` are retried only if `on_exit_codes` lists their codes. A failure to start is never
                retried. These retries are counted separately from `infrastructure`, and are not allowed with
                `at_most_once`. `timeouts.run` applies to each attempt, and `timeouts.total` to all attempts and the
                delays between them together. A retry that could only start after `timeouts.total` is not made.
            on_exit_codes:
              type: array
              minItems: 1
              maxItems: 32
              items: {type: integer, minimum: 1, maximum: 255}
              description: 'The exit codes after which the program is run again. The default is all codes except 0. The code 137 also covers the outcome `oom_killed`, and 124 also covers `timed_out`. This field needs `program`.'
            backoff: {$ref: '#/components/schemas/Duration', description: 'The delay before the program is run again, from 1ms to 1h. The default is 1s. The delay doubles with each retry, up to 5m, and a random time of up to half the delay is added. This field needs `program`.'}
        delivery: {enum: [at_least_once, at_most_once], description: 'Whether the program may be started again after a failure of the service. The default is `at_least_once`, or `at_most_once` for a task with `open_stdin`.'}
        lease: {$ref: '#/components/schemas/Duration', description: 'How long the program may run without contact between its agent and the control nodes, from 10s to 10m. This is also how long the next attempt waits after the task''s machine was lost. The default is a thirtieth of `timeouts.run` or of `timeouts.total`, whichever is shorter, but at least 10s and at most 5m. With `at_most_once`, the default is 5m.'}
        placement:
          description: Which nodes may run the task
          type: object
          additionalProperties: false
          properties:
            zones: {type: array, maxItems: 32, items: {type: string}, description: 'The task runs only on nodes in one of these zones.'}
            spread: {enum: [spread, pack], description: 'Whether the emptiest (`spread`) or the fullest (`pack`) node with enough free capacity is preferred. The default is `spread`.'}
            constraints:
              type: array
              maxItems: 16
              items: {type: string}
              description: |
                Conditions on the labels of the node, all of which must hold. Examples are `disk==ssd`, `disk!=hdd`,
                `arch in (amd64,arm64)`, `arch notin (arm)`, `licensed` (the node has this label) and `!spot` (the node
                does not have this label). Every node has the labels `node.name`, `node.zone` and `node.arch` (`amd64`
                or `arm64`). A node that is reserved for a team also has `node.team`, and a machine of a pool has
                `node.pool`.
        priority: {type: integer, minimum: -100, maximum: 100, description: 'Among the waiting tasks of one key, the task with the highest priority starts first. The default is 0. Tasks of other keys are not affected.'}
        registry_auth: {$ref: '#/components/schemas/RegistryAuth', description: 'The caller''s credentials for the registry of the image'}
        max_output: {$ref: '#/components/schemas/Size', description: 'How much of stdout and of stderr is kept. The default is 64MiB. The maximum is 64MiB, or the cluster''s `max_result` if the cluster has an object store. The key''s `max_result` can lower that maximum. If you ask for more than the maximum, a size of up to 64MiB is lowered to the maximum, and a larger size is refused.'}
        max_outputs: {$ref: '#/components/schemas/Size', description: 'How large the tar archive of `outputs` may be, at least 1KiB. The maximum is the same as for `max_output`, and the default is that maximum. A request whose `User-Agent` begins with `Go-http-client/` has the default 64MiB, because older Go clients cannot fetch more.'}
        create_outputs: {type: boolean, description: 'Before the program starts, each path of `outputs` that does not exist is created as a directory that belongs to the program''s user.'}
        max_inline: {$ref: '#/components/schemas/Size', description: 'How much of stdout and of stderr the response includes. The default is 1MiB, and the maximum is 64MiB.'}
        labels:
          description: Names and values by which `GET /v2/tasks` finds the task
          type: object
          maxProperties: 32
          additionalProperties: {type: string, maxLength: 256}
        retention: {$ref: '#/components/schemas/Duration', description: 'How long the cluster keeps the finished task. The default is 24h, and the maximum is 168h. If you set this field, the task is never deleted earlier. Otherwise it may be deleted earlier if it was submitted with `wait`, `X-ECS-Attached` or `X-ECS-Awaited` and its key has waited for the result and got it. So may a sandbox without `outputs` that has ended, and the older runs of a schedule. If there is no room for a result that must stay, the request is refused with `no_room`.'}
        webhook: {$ref: '#/components/schemas/Webhook', description: 'The webhook that the cluster calls when the task has finished.'}

    AttachMessage:
      description: 'A message on channel 3 of the WebSocket of `GET /v2/tasks/{id}/attach`. Exactly one field is set.'
      type: object
      additionalProperties: false
      minProperties: 1
      maxProperties: 1
      properties:
        resize:
          description: 'From the caller: the new size of the program''s terminal'
          type: object
          required: [rows, cols]
          properties: {rows: {type: integer, minimum: 1, maximum: 65535, description: 'Height in lines'}, cols: {type: integer, minimum: 1, maximum: 65535, description: 'Width in characters'}}
        signal: {type: string, description: 'From the caller: a signal for the program, such as INT or TERM, with or without the prefix SIG'}
        close_stdin: {type: boolean, description: 'From the caller: `true` ends the program''s standard input'}
        state:
          description: 'From the service: the progress of the unfinished task'
          type: object
          required: [state]
          properties:
            state: {$ref: '#/components/schemas/State', description: 'The task''s state. A task is `pending` while it waits for a node or a retry, and `assigned` while its node prepares the start.'}
            stopping: {$ref: '#/components/schemas/Outcome', description: 'If the task is being stopped, the outcome that it was asked to end with'}
            waiting_because: {type: string, description: 'Why the task has not started, as human-readable text'}
            queue_position: {type: integer, description: 'The task''s position among the waiting tasks of its key. The task at position 1 is the next.'}
        attempt: {type: integer, minimum: 1, description: 'From the service: the attempt whose output follows. The output of a new attempt starts again at offset 0.'}
        stdin:
          description: 'From the service: what happened to the input that was sent'
          type: object
          required: [taken]
          properties:
            taken: {type: integer, description: 'How many of this writer''s bytes were written to the program''s standard input. The writer may send at most 256 KiB more than this number.'}
            ended: {type: boolean, description: The end of the input was delivered to the program}
            closed: {type: boolean, description: 'The program accepts no input, or no more input'}
            refused: {type: boolean, description: 'The input was closed before the first byte of this writer arrived, for example by another writer'}
        gap:
          type: object
          description: 'From the service: some output is missing, because the program stopped waiting for the caller to read it'
          required: [stream, offset]
          properties:
            stream: {enum: [stdout, stderr], description: 'The stream in which bytes are missing'}
            offset: {type: integer, description: 'The offset at which the stream continues'}
        exit: {$ref: '#/components/schemas/Task', description: 'From the service: the finished task without its output. It is the last message.'}
        error: {$ref: '#/components/schemas/Problem', description: 'From the service: which message the service has refused, or why the service can''t continue'}

    Content:
      description: 'The content, either as a plain string, or as an object with `data` and its `encoding`.'
      oneOf:
        - {type: string}
        - type: object
          additionalProperties: false
          required: [data]
          properties:
            encoding: {enum: [utf-8, base64], description: How `data` is encoded. The default is `utf-8`.}
            data: {type: string, description: 'The bytes, as text or in base64, as `encoding` says'}

    CodeRequest:
      type: object
      additionalProperties: false
      required: [code]
      properties:
        code: {type: string, description: 'The code to run. The value of its last expression is the main result.'}
        language: {type: string, description: 'The language of the code, which is `python` or `bash`. The default is the language of the context, or `python` for a new context.'}
        context: {type: string, maxLength: 128, pattern: '^[A-Za-z0-9_-][A-Za-z0-9._-]*$', description: 'The name of the context, which is the interpreter process that keeps the variables. The first call with a name creates the context. The calls of one context run one after the other. The default is the name of the language.'}
        env: {type: object, additionalProperties: {type: string}, description: 'Environment variables for this call only.'}
        timeout: {$ref: '#/components/schemas/Duration', description: 'How long the call may take before its code is interrupted. The default is 60s, and the maximum is 1h.'}
    CodeResult:
      type: object
      description: What a piece of code has printed, shown and raised.
      required: [stdout, stderr, results, execution_count, truncated, timed_out]
      properties:
        stdout: {type: string, description: 'The last MiB of the standard output, including the output of subprocesses'}
        stderr: {type: string, description: The last MiB of the standard error}
        results: {type: array, items: {$ref: '#/components/schemas/CodeOutput'}, description: 'The values that the code has shown, such as charts and tables. There are at most 1,000 values, with at most 8 MiB together.'}
        error: {$ref: '#/components/schemas/CodeError'}
        execution_count: {type: integer, description: 'The number of this call in its context. If the number is 1, the context was new, so the code had no variables from earlier calls.'}
        truncated: {type: boolean, description: Whether output or results were left out because of their size}
        stdout_truncated: {type: boolean, description: Whether a part of `stdout` was left out}
        stderr_truncated: {type: boolean, description: Whether a part of `stderr` was left out}
        timed_out: {type: boolean, description: 'Whether the code was interrupted at its timeout. If so, `error` is set too.'}
        restarted: {type: string, description: 'This field is present only in the first result after the context has lost its variables, for example through a pause. It explains the loss. `stderr` and the traceback begin with the same text.'}
    CodeOutput:
      type: object
      description: A value that code has shown, such as a chart or a table.
      required: [data, main]
      properties:
        data: {type: object, additionalProperties: {type: string}, description: 'The value in several formats, by MIME type. Binary formats such as `image/png` are in base64.'}
        main: {type: boolean, description: Whether this is the value of the code's last expression}
    CodeError:
      type: object
      description: The exception that has ended a piece of code.
      required: [name, value, traceback]
      properties:
        name: {type: string, description: 'The class of the exception. The name is `ContextEnded` if the context''s process has ended, so that its variables are lost.'}
        value: {type: string, description: The message of the exception}
        traceback: {type: string, description: The traceback that Python prints for the exception}
    ExecRequest:
      type: object
      additionalProperties: false
      required: [command]
      properties:
        command: {type: array, minItems: 1, items: {type: string}, description: 'The program and its arguments. Neither a shell nor the image''s entry point is used.'}
        name: {type: string, maxLength: 128, pattern: '^[A-Za-z0-9_-][A-Za-z0-9._-]*$', description: 'The name that identifies the command in its task. By default, the name is derived from `Idempotency-Key`, or is random if the request has no such header.'}
        env: {type: array, items: {type: string}, description: 'Environment variables, each written as `KEY=value`. They are added to the task''s variables.'}
        workdir: {type: string, description: 'The command''s working directory, which must exist. The path may be relative to the task''s working directory, or begin with `~`. The default is the task''s working directory.'}
        user: {type: string, description: 'The user that runs the command, as a name or uid, optionally with `:group`. The default is the task''s user.'}
        stdin: {$ref: '#/components/schemas/Content', description: 'The command''s whole standard input. With `open_stdin`, this is only the beginning of the input, and may have 256 KiB. If the input is larger, the response waits until the command has read it.'}
        open_stdin: {type: boolean, description: 'Keeps the standard input open for `POST /v2/tasks/{id}/exec/{name}/input`.'}
        tty: {type: boolean, description: 'Gives the command a terminal. All output is then standard output.'}
        tty_size:
          type: object
          additionalProperties: false
          description: The size of the terminal when the command starts.
          properties:
            rows: {type: integer, minimum: 1, maximum: 65535, default: 24, description: The height in characters}
            cols: {type: integer, minimum: 1, maximum: 65535, default: 80, description: The width in characters}
        timeout: {$ref: '#/components/schemas/Duration', description: 'How long the command may run before its process group is killed. By default, the command may run as long as the task.'}
        await_reader: {type: boolean, description: 'Announces that a caller will follow the output. If no caller is reading, the command then waits up to a minute for a reader before it overwrites unread output. With more than 256 KiB of input, use `open_stdin` and send the input while you follow, because a command that waits for its reader takes no more input.'}
    Exec:
      type: object
      description: A command in a running task.
      required: [name, pid, state, started_at, stdout, stderr]
      properties:
        name: {type: string, description: The name that identifies the command in its task}
        pid: {type: integer, description: The command's process id in the container}
        command: {type: array, items: {type: string}, description: 'The requested program and arguments, truncated after 4 KiB. When the task drops the output of an old command, it also drops this field, `user` and `workdir`.'}
        user: {type: string, description: The user that the request named}
        workdir: {type: string, description: The working directory that the request named}
        tty: {type: boolean, description: Whether the command has a terminal}
        state: {enum: [running, finished], description: Whether the command is still running or has ended}
        started_at: {type: string, format: date-time, description: When the command started}
        finished_at: {type: string, format: date-time, description: When the command ended}
        exit_code: {type: integer, description: 'The exit code, which is set once the command has ended. If a signal ended the command, the code is 128 plus the signal''s number.'}
        signal: {type: string, description: The signal that ended the command, examples: [SIGKILL]}
        timed_out: {type: boolean, description: Whether the command was killed at its `timeout`}
        shortage: {type: string, description: 'This field is set if a process of the task was killed for lack of a resource while the command ran. The value is a sentence that names the limit. The killed process may have belonged to another command.'}
        stdout: {$ref: '#/components/schemas/ExecOutput', description: The command's standard output}
        stderr: {$ref: '#/components/schemas/ExecOutput', description: The command's standard error}
    ExecOutput:
      type: object
      description: 'The last part of a command''s stdout or stderr. The field `data` is empty in lists of commands, and in the `exit` of an `ExecEvent`.'
      required: [encoding, data, bytes, offset, truncated]
      properties:
        encoding: {enum: [utf-8, base64], description: How `data` is encoded. Bytes that are not valid UTF-8 are sent in base64.}
        data: {type: string, description: 'At most the last MiB of the stream. Text always begins with a whole character. While the command runs, text also ends with a whole character.'}
        bytes: {type: integer, description: How many bytes the command has written}
        offset: {type: integer, description: The position of the first byte of `data` in the stream}
        truncated: {type: boolean, description: 'Whether `data` has only a part of the stream'}
    ExecList:
      type: object
      required: [commands]
      properties:
        commands: {type: array, items: {$ref: '#/components/schemas/Exec'}, description: 'The running commands, oldest first'}
    ExecEvent:
      type: object
      description: 'One line in the output of `GET /v2/tasks/{id}/exec/{name}/output`. A line has a piece of output, the end of the command or an error. A line without fields only keeps the connection open.'
      properties:
        stream: {enum: [stdout, stderr], description: The stream that this piece of output belongs to}
        offset: {type: integer, description: The position of the piece in its stream}
        encoding: {enum: [utf-8, base64], description: The encoding of `data`}
        data: {type: string, description: 'Up to about 32 KiB of output. A piece of text ends with a whole character, unless the remaining bytes of that character take more than 2 s to arrive.'}
        warning: {type: string, description: 'Says that the sandbox''s files cannot be saved, and why. Only a request with the header `X-ECS-Warning-Events` gets this event.'}
        exit: {$ref: '#/components/schemas/Exec', description: 'The command with its exit code. Only the last line has this field, once the command has ended.'}
        error: {$ref: '#/components/schemas/Problem', description: Why the output cannot be followed any longer}
    ExecInput:
      type: object
      required: [taken]
      properties:
        taken: {type: integer, description: 'How many bytes of input all calls have sent so far. Use this number as the `offset` of the next call.'}
    Process:
      type: object
      description: A process of a running task. The ids are those that apply inside the container.
      required: [pid, parent, group, uid, state, threads, memory_bytes, command]
      properties:
        pid: {type: integer, description: The id of the process}
        parent: {type: integer, description: 'The id of the parent process. The id is 1 for the first process of a command, and for a process whose parent has ended.'}
        group: {type: integer, description: 'The id of the process group. This is the `pid` of the command that started the process, unless the process has left that group.'}
        uid: {type: integer, description: The id of the user that runs the process}
        state: {type: string, description: 'The state of the process as one letter, as `ps` shows it', examples: [S]}
        threads: {type: integer, description: 'The number of threads, each of which uses one of the task''s process ids'}
        memory_bytes: {type: integer, description: 'The resident memory of the process, in bytes'}
        command: {type: array, items: {type: string}, description: 'The command line of the process, truncated after 1 KiB. In a list of more than 512 processes, the command lines are truncated earlier.'}
    ProcessList:
      type: object
      required: [processes]
      properties:
        processes: {type: array, items: {$ref: '#/components/schemas/Process'}, description: The processes in the order of their ids}
    SignalRequest:
      type: object
      additionalProperties: false
      required: [signal]
      properties:
        signal: {type: string, description: 'The name of the signal, with or without the prefix SIG, or its number', examples: [TERM]}
    ResizeRequest:
      type: object
      additionalProperties: false
      required: [rows, cols]
      properties:
        rows: {type: integer, minimum: 1, maximum: 65535, description: The height in characters}
        cols: {type: integer, minimum: 1, maximum: 65535, description: The width in characters}
    FileEntry:
      type: object
      description: A file in a running task.
      required: [path, type, size, mode, owner, group, modified_at]
      properties:
        path: {type: string, description: The absolute path}
        type: {enum: [file, directory, symlink, other], description: The kind of file}
        size: {type: integer, description: The size in bytes}
        mode: {type: string, description: The permission bits in octal, examples: ['0644']}
        owner: {type: string, description: 'The name of the user that owns the file, or the user''s id if the container has no name for that user'}
        group: {type: string, description: 'The name or id of the file''s group'}
        modified_at: {type: string, format: date-time, description: When the file's content last changed}
        link: {type: string, description: The target of a symbolic link}
        links_to_directory: {type: boolean, description: Whether the file is a symbolic link that leads to a directory}
    FileList:
      type: object
      required: [entries]
      properties:
        entries: {type: array, items: {$ref: '#/components/schemas/FileEntry'}, description: 'The entries of the directory, sorted by path'}

    RegistryAuth:
      type: object
      additionalProperties: false
      required: [username, password]
      properties:
        username: {type: string, minLength: 1, description: 'The name of the account at the registry'}
        password: {type: string, minLength: 1, description: 'The account''s password or access token, which is stored encrypted and never returned'}
        email: {type: string, description: 'The email address of the account. It is not needed to log in.'}

    Task:
      type: object
      additionalProperties: false
      required: [id, cid, state, attempts, spec, submitted_at]
      properties:
        id: {type: string, description: 'The id that names the task in other calls'}
        owner: {type: string, description: 'The API key that the task belongs to, or `team:NAME` if it belongs to a team'}
        submitted_by: {type: string, description: 'If the task belongs to a team, the API key that submitted the task'}
        key_name: {type: string, description: 'The name of the API key that submitted the task. The field is absent if the key has no name, or the cluster no longer knows the key.'}
        cid: {type: string, description: The correlation id of the request that created the task}
        trace_id: {type: string, pattern: '^[0-9a-f]{32}$', description: The W3C trace id of the request that created the task}
        idempotency_key: {type: string, description: 'The `Idempotency-Key` of the request that created the task'}
        batch: {type: string, description: 'If the task is an item of a batch, the id of that batch'}
        state: {$ref: '#/components/schemas/State', description: 'The task''s state. A task is `pending` while it waits for a node or a retry, and while it is paused. It is `assigned` while its node prepares the start.'}
        paused: {$ref: '#/components/schemas/Pause', description: 'The details of the pause. The field is present only while the sandbox is paused.'}
        saved_at: {type: string, format: date-time, description: 'When the files of an unfinished sandbox were last saved. That save has every write that was completed before this time. Pauses, moves, commits and forks count as saves. A periodic save that finds no change leaves the time as it is.'}
        save_error: {type: string, description: 'Why the last periodic save has failed. The sandbox keeps running, and the save is retried. While saves fail, the responses to commands and file calls have the header `X-ECS-Warning`, with a text for people.'}
        rollback: {$ref: '#/components/schemas/Rollback', description: 'The details of the last rollback. The field is present if the sandbox has ever lost its container and gone back to saved files, or if a move or an automatic pause has ever ended processes of its user.'}
        pause_error: {type: string, description: 'Why the last pause at a deadline, or the last move, has failed. The field remains after the task has ended.'}
        moves: {type: integer, minimum: 1, description: 'How many times the sandbox was moved to another node. Each move ends the sandbox''s processes and keeps its files.'}
        fork_of: {type: string, description: 'If this sandbox is a fork, the id of the sandbox that it was copied from'}
        outcome: {$ref: '#/components/schemas/Outcome'}
        exit_code: {type: integer, description: 'The program''s exit code'}
        stop_exit_code: {type: integer, description: 'The exit code of a program that ended by itself after its stop signal. `exit_code` is absent then, because the program did not finish its work.'}
        exceeded: {enum: [disk], description: 'The program was killed because it had written more into its container''s files than `resources.disk` allows, or more than its node had space for. The task then has the outcome `exited`, with exit code 137.'}
        signal: {type: string, description: 'The signal that ended the program'}
        reason: {type: string, description: 'Why the task has this outcome, as human-readable text'}
        warning: {type: string, description: 'Why the task may not do what was meant, even if it succeeds. For example, an `ENTRYPOINT` in shell form drops arguments, and requests through a proxy get no added headers. The text is for people.'}
        hint: {type: string, description: 'A guess at what a failed program may have lacked, based on what the program wrote to stderr. The text is for people, and is absent in lists and events.'}
        stopping: {$ref: '#/components/schemas/Outcome', description: 'If an unfinished task is being stopped, the outcome that it was asked to end with'}
        deadline: {type: string, format: date-time, description: 'When the task is stopped with the outcome `deadline_exceeded`, unless it has finished before. `timeouts.total` sets the deadline, and `POST /v2/tasks/{id}/deadline` moves it. A sandbox may be paused instead (see `on_deadline`), or get a later deadline if it is in use at that time. A paused task has no deadline.'}
        stdout: {$ref: '#/components/schemas/Stream', description: 'What the program wrote to standard output'}
        stderr: {$ref: '#/components/schemas/Stream', description: 'What the program wrote to standard error'}
        output_incomplete: {type: boolean, description: 'Some of the output that was requested inline or followed is no longer available, so the response is incomplete. This includes output of an earlier attempt.'}
        stored: {type: boolean, description: 'Whether the cluster''s object store has the task''s output and files, so that they survive the loss of the agent. The value is false while some of them are only on an agent. The field is absent if the cluster has no object store, or if the task''s own record holds all of the output.'}
        not_stored_because: {type: string, description: 'The reason why `stored` is false'}
        files_stored: {type: boolean, description: 'The object store has the files that were sent for the task, so a later attempt gets the files without the caller''s help.'}
        outputs: {$ref: '#/components/schemas/Outputs', description: 'The description of the files that the task has kept. The field is present once the task has finished, if the task requested `outputs` and its program ran.'}
        refused_hosts: {type: array, maxItems: 32, items: {$ref: '#/components/schemas/RefusedHost'}, description: 'The last 32 hosts that the finished task was not allowed to reach. The most recently refused host is last.'}
        usage:
          type: object
          additionalProperties: false
          required: [cpu]
          description: 'The resources that the program and its child processes used in the last attempt. The field is absent if the usage is unknown or the program never ran.'
          properties:
            cpu: {$ref: '#/components/schemas/Duration', description: The CPU time that was used}
            memory_peak: {$ref: '#/components/schemas/Size', description: 'The highest use of memory, including cached files and the memory for starting the container. The field is absent on nodes with cgroup v2 and a kernel before 5.19.'}
            oom_kills: {type: integer, description: 'How many processes were killed because memory ran out.'}
            pids_refused: {type: integer, description: 'How many processes and threads could not be created because of the limit `resources.pids`'}
        image_digest: {type: string, description: 'The digest of the image that ran. For a stored image, the field is set as soon as the task is accepted.'}
        image_user: {type: string, description: 'The user that the image names. The field is set only if the task has run and names no user of its own.'}
        node: {type: string, description: The permanent id of the task's node}
        node_name: {type: string, description: 'The name of the task''s node. The field is absent if the cluster no longer knows the node.'}
        zone: {type: string, description: 'The zone of the task''s node'}
        attempts: {type: array, items: {$ref: '#/components/schemas/Attempt'}, description: 'One attempt for each time that the task was placed on a node. A sandbox lists only its last 10 attempts, so use their `number` to count all attempts.'}
        submitted_at: {type: string, format: date-time, description: 'When the cluster accepted the task'}
        finished_at: {type: string, format: date-time, description: 'When the task got its outcome. The field is absent until then.'}
        times: {$ref: '#/components/schemas/Times'}
        overhead_ms: {type: number, minimum: 0, description: 'The task''s total time minus the program''s own run time and `unreported_ms`, in milliseconds'}
        warm:
          type: string
          enum: [hit, first, empty, budget, draining, ended]
          description: >-
            The value is `hit` if the task ran in a warm container. Any other value says why the task did not. `first`
            means that no task of the same kind had run recently. `empty` means that all matching warm containers were
            in use. `budget` means that the node's limits on warm containers, or its free memory, allowed no such
            container. `draining` means that the node was draining. `ended` means that the warm container had ended
            before the program started. The field is absent if the node starts no warm containers, because its
            `--warm-count` is 0.
        not_before: {type: string, format: date-time, description: 'The earliest time at which a `pending` task whose program failed may be placed again.'}
        waiting_because: {type: string, description: 'Why the task has not started, as human-readable text'}
        queue_position: {type: integer, minimum: 1, description: 'The task''s position among the waiting tasks of its key. The field is absent while the task waits for the time in `not_before`.'}
        room_expected: {type: boolean, description: 'This field is set for a waiting sandbox if capacity for it is being freed, or if the cluster can add a machine. The field is absent in lists.'}
        image_progress: {$ref: '#/components/schemas/ImageProgress'}
        spec: {$ref: '#/components/schemas/Spec'}

    ImageProgress:
      type: object
      description: |
        The progress of the image's download to the node of an `assigned` task. The numbers are compressed bytes of the
        layers that the node has to download. The progress appears about a second after the task was placed, and is
        absent if the node does not respond. During the download, the task's event stream sends a `state` event every
        second.
      required: [done_bytes, total_bytes]
      properties:
        done_bytes: {type: integer, minimum: 0, description: 'How many bytes have arrived. The number falls if a download is repeated.'}
        total_bytes: {type: integer, minimum: 0, description: 'How many bytes the node has to download. The number may grow. It is 0 while the size is unknown, for example while the download waits for its turn.'}

    Pause:
      type: object
      additionalProperties: false
      required: [since, expires, cause]
      properties:
        since: {type: string, format: date-time, description: 'When the sandbox was paused'}
        expires: {type: string, format: date-time, description: 'When the paused sandbox ends with the outcome `deadline_exceeded`, unless it is resumed before'}
        saved_at: {type: string, format: date-time, description: 'When the files were saved. A resume restores the files as they were at this time.'}
        cause:
          enum: [request, deadline, idle, lost, resume_failed]
          description: Why the sandbox is paused
          x-enumDescriptions:
            request: A caller has paused the sandbox.
            deadline: The sandbox has reached its deadline.
            idle: Nobody has used the sandbox for `timeouts.idle`.
            lost: The sandbox's container was lost, and so were all changes after `saved_at`.
            resume_failed: The sandbox could not be resumed, for example because no node had capacity within `timeouts.queue`.
        reason: {type: string, description: 'More about the cause, as human-readable text'}
        unasked: {type: boolean, description: 'No caller has asked for this pause, not even with `on_deadline`. A request that waits for the end of the task returns at such a pause, and clients should then stop waiting.'}
    Rollback:
      type: object
      additionalProperties: false
      required: [at, to, reported]
      properties:
        at: {type: string, format: date-time, description: 'When the cluster last declared a container of the sandbox lost'}
        to: {type: string, format: date-time, description: 'The time of the save to which the sandbox went back'}
        reason: {type: string, description: 'Why the container has ended, and why saves had failed if they had'}
        files_kept: {type: boolean, description: 'Whether only processes were lost, because a move or an automatic pause has saved all files'}
        reported: {type: boolean, description: 'Whether a caller has been told about the rollback. While the value is false, the next call into the sandbox, or the next commit or fork, fails without any effect. The error of that call names the time of the save. Its code is `rolled_back`, or `paused` if the sandbox must be resumed first. Resumes, calls about an earlier command and requests to the HTTP addresses of ports do not count as that next call.'}
    ResumeRequest:
      type: object
      additionalProperties: false
      properties:
        deadline_in: {$ref: '#/components/schemas/Duration', description: 'The time from the start of the resumed sandbox until its deadline. The default is the task''s `timeouts.total`.'}
    PortLinkRequest:
      type: object
      additionalProperties: false
      properties:
        expires_in: {$ref: '#/components/schemas/Duration', description: 'How long the link is valid, from 1s to 720h. The default is 1h.'}

    PortLink:
      type: object
      required: [url, address, public]
      properties:
        url: {type: string, description: 'The link, which is a secret. It ends with a slash, and you may append a path to it.'}
        address: {type: string, description: 'The HTTP address (origin) of the port. Unlike the link, the address is not a secret.'}
        expires_at: {type: string, format: date-time, description: 'When the link expires. The field is absent for a public port.'}
        public: {type: boolean, description: 'Whether the port is public, so that `address` works without the link'}

    ForkRequest:
      type: object
      additionalProperties: false
      properties:
        count: {type: integer, minimum: 1, maximum: 100, description: 'The number of copies. The default is 1.'}
        deadline_in: {$ref: '#/components/schemas/Duration', description: 'The time until the deadline of each copy. The default is the `timeouts.total` of the original sandbox.'}
    Forks:
      type: object
      additionalProperties: false
      required: [tasks]
      properties:
        tasks: {type: array, items: {$ref: '#/components/schemas/Task'}, description: 'The copies that were accepted'}
        refused: {$ref: '#/components/schemas/Problem', description: 'Why the cluster accepted fewer copies than `count`. The field is absent if all copies were accepted.'}

    Stream:
      type: object
      additionalProperties: false
      required: [bytes, kept, sha256, truncated]
      properties:
        encoding: {enum: [utf-8, base64], description: 'How `data` is encoded. The value is `base64` if the bytes are not valid UTF-8.'}
        data: {type: string, description: 'The beginning of the bytes that the cluster has kept. It is the whole stream only if it has `bytes` bytes. The field is absent in lists and events.'}
        bytes: {type: integer, minimum: 0, description: The number of bytes that the program wrote}
        kept: {type: integer, minimum: 0, description: The number of written bytes that the cluster has kept}
        sha256: {type: string, pattern: '^[0-9a-f]{64}$', description: The SHA-256 of the kept bytes}
        truncated: {type: boolean, description: 'Whether the program wrote more than the cluster has kept'}
        tail: {type: string, description: 'The end of a truncated stream, at most 4 KiB. The field is absent in lists and events.'}
        tail_encoding: {type: string, enum: [utf-8, base64], description: 'How `tail` is encoded. The field is absent if there is no tail.'}
        tail_offset: {type: integer, minimum: 0, description: 'The offset in the program''s output at which `tail` begins. The bytes between `kept` and this offset are lost.'}
        attempt: {type: integer, minimum: 1, description: 'The number of the attempt, if the stream belongs to an element of `attempts`. Such a stream has no `data`, and its `tail` has at most 512 bytes.'}

    Outputs:
      type: object
      description: 'The files that a task has kept through its field `outputs`, as one tar archive'
      additionalProperties: false
      required: [bytes, entries, sha256, truncated]
      properties:
        bytes: {type: integer, minimum: 0, description: The size of the tar archive in bytes}
        entries: {type: integer, minimum: 0, description: 'The number of files, directories and links in the archive'}
        sha256: {type: string, pattern: '^[0-9a-f]{64}$', description: The SHA-256 of the tar archive}
        truncated: {type: boolean, description: Whether some files did not fit into the archive}
        missing: {type: array, items: {type: string}, description: The requested paths that did not exist in the container}
        left_out:
          type: array
          maxItems: 16
          description: The first of the files that did not fit into the archive
          items:
            type: object
            additionalProperties: false
            required: [path]
            properties:
              path: {type: string, description: 'The path of the file. A long path is shortened at its beginning, and then starts with `...`.'}
              bytes: {type: integer, minimum: 0, description: 'The size of the file in bytes. The field is absent if the size is not known.'}
        left_out_count: {type: integer, minimum: 1, description: 'How many files did not fit into the archive. The number includes only the files that the agent has found.'}
        lost: {type: string, description: 'Why the files could not be kept. If this field is set, there is no archive.'}

    Attempt:
      type: object
      additionalProperties: false
      required: [number, node, zone]
      properties:
        number: {type: integer, minimum: 1, description: 'The number of the attempt. A task''s first attempt has the number 1.'}
        node: {type: string, description: 'The permanent id of the attempt''s node'}
        node_name: {type: string, description: 'The name of the attempt''s node. The field is absent if the cluster no longer knows the node.'}
        zone: {type: string, description: 'The zone of the attempt''s node'}
        outcome: {$ref: '#/components/schemas/Outcome', description: 'How the attempt has ended. The field is absent until then.'}
        exit_code: {type: integer, description: 'The program''s exit code. The field is absent unless the program ended by itself.'}
        reason: {type: string, description: 'Why the attempt has this outcome, as human-readable text'}
        saved: {type: boolean, description: 'A pause or a move has ended the attempt and saved the sandbox''s files. The outcome of such an attempt is `interrupted`.'}
        passed_on: {type: boolean, description: 'The program never started, and the task was queued again: for another node, or, with the outcome `cancelled`, to wait for its turn in its batch. Such an attempt does not use up one of the task''s retries.'}
        placed: {type: string, format: date-time, description: 'When the attempt got its node, by the leader''s clock'}
        started: {type: string, format: date-time, description: 'When the program started, by the agent''s clock. The field is absent if no start was reported.'}
        ended: {type: string, format: date-time, description: 'When the end was recorded, by the leader''s clock. The field is absent until then.'}
        retry_at: {type: string, format: date-time, description: The earliest time of the next attempt after the program failed}
        stdout: {$ref: '#/components/schemas/Stream', description: 'Present if the task was queued again after this attempt, and the cluster has recorded its output. `GET /v2/tasks/{id}/output?attempt=N` returns the bytes.'}
        stderr: {$ref: '#/components/schemas/Stream', description: The same for stderr}

    Times:
      type: object
      description: The durations of the task's steps, in milliseconds. Each duration is measured with a single clock. A duration that the responding node cannot know is absent. After a retry, `backoff_ms` has the pauses before the retries, `earlier_ms` has the rest of the time until the task was last queued, and the later steps are those of the last attempt. If no agent has reported these, for example because the node was lost, they are 0 and `unreported_ms` has the time of that attempt.
      additionalProperties: {type: number, minimum: 0}
      propertyNames:
        enum: [accepted_ms, committed_ms, earlier_ms, backoff_ms, queued_ms, placed_ms, assigned_ms, image_ms, create_ms, start_ms, run_ms, output_ms, reported_ms, unreported_ms, recorded_ms, transfer_ms, answered_ms, total_ms]

    Spec:
      type: object
      description: 'The task as accepted, with all defaults filled in and without secrets.'
      additionalProperties: false
      required: [image, resources, network, timeouts, retry, delivery, lease, placement, max_output, retention]
      properties:
        image: {type: string, description: 'The image, as a repository with a tag or digest'}
        pull: {enum: [always, never], description: 'When the node pulls the image. The field is absent for the default, which is `missing`.'}
        command: {type: array, items: {type: string}, description: 'The command that replaces the image''s CMD. The field is absent if the task sets no command.'}
        entrypoint: {type: array, items: {type: string}, description: 'The entry point that replaces the image''s ENTRYPOINT. An empty list removes the ENTRYPOINT. If the field is absent, the image''s ENTRYPOINT applies.'}
        env: {type: array, items: {type: string}, description: 'Environment variables as `KEY=value`, without the secret ones'}
        secret_env: {type: array, items: {type: string}, description: 'The names of the secret environment variables, without their values'}
        secrets: {type: array, items: {type: string}, description: 'The stored secrets of the task, each written as `NAME` or `VARIABLE=NAME`'}
        identity: {type: array, items: {type: string}, description: 'The identity tokens in the task''s container, each written as in the request'}
        header_identity: {type: array, items: {type: string}, description: 'The identity tokens that only added headers carry, from E2B''s option `iam`'}
        datasets: {type: array, items: {type: string}, description: 'The mounted data sets, each written as `NAME:PATH`'}
        header_hosts: {type: array, items: {type: string}, description: 'The hosts for whose HTTPS requests the task was given secrets or headers'}
        workdir: {type: string, description: 'The directory in which the program starts. If the field is absent, the image''s working directory applies.'}
        user: {type: string, description: 'The name or id of the program''s user, optionally with a group. If the field is absent, the image''s user applies.'}
        stdin_bytes: {type: integer, description: 'The size of the submitted `stdin`, in bytes'}
        open_stdin: {type: boolean, description: 'Standard input stays open for callers that attach'}
        tty: {type: boolean, description: 'The program has a terminal, so all its output is stdout'}
        files:
          type: array
          description: The submitted files, without their content
          items:
            type: object
            additionalProperties: false
            required: [path, mode, bytes]
            properties:
              path: {type: string, description: 'The absolute path of the file in the container'}
              mode: {type: string, description: 'The permission bits in octal'}
              bytes: {type: integer, description: 'The size of the content in bytes'}
        files_tar_bytes: {type: integer, description: 'The size of the submitted `files_tar`, in bytes'}
        await_files: {type: boolean, description: 'The program starts once `PUT /v2/tasks/{id}/files` has sent its files'}
        exec: {type: boolean, description: 'Commands can be run in the container while the task runs'}
        idle: {type: boolean, description: 'The task is a sandbox, which has no program of its own'}
        on_deadline: {enum: [pause], description: 'The task is paused at its deadline. If the field is absent, the task ends at its deadline.'}
        pause_by_default: {type: boolean, description: '`on_deadline` is `pause` although the request has not chosen a value'}
        auto_resume: {type: boolean, description: 'A call on the commands, files or ports of the paused sandbox resumes the sandbox'}
        save_every: {$ref: '#/components/schemas/Duration', description: 'How often the files of the running sandbox are saved. If the field is absent, there are no periodic saves.'}
        public_ports: {type: array, items: {type: integer}, description: 'The ports that anybody may reach without a secret link. 0 stands for all ports.'}
        port_host: {type: string, description: 'The value of the header `Host` in requests to the task''s HTTP servers. If the field is absent, the header has the HTTP address of the port.'}
        outputs: {type: array, items: {type: string}, description: 'Paths of the files and directories to keep when the program has ended'}
        stop_signal: {type: string, description: 'The signal that asks the program to stop. If the field is absent, the image''s STOPSIGNAL applies, or SIGTERM if the image has none.'}
        resources:
          description: 'What the task reserves, and its limits'
          type: object
          additionalProperties: false
          properties:
            cpu: {$ref: '#/components/schemas/CPU', description: 'How many cores the task reserves'}
            cpu_limit: {$ref: '#/components/schemas/CPU', description: 'How many cores the task may use'}
            memory: {$ref: '#/components/schemas/Size', description: 'How much memory the task may use'}
            memory_reservation: {$ref: '#/components/schemas/Size', description: 'How much memory the task reserves. If the field is absent, the task reserves all of `memory`.'}
            pids: {type: integer, description: 'How many processes and threads the task may have'}
            gpus: {type: integer, description: 'How many GPUs the task has. The field is absent for none.'}
            shm: {$ref: '#/components/schemas/Size', description: 'The size of /dev/shm. If the field is absent, /dev/shm is as large as `memory`.'}
            disk: {$ref: '#/components/schemas/Size', description: 'How much the program may write into its container''s files. If the field is absent, the program may write as much as the node has space for.'}
        ulimits: {type: array, items: {type: string}, description: 'The limits of each process, as for `docker run --ulimit`'}
        capabilities: {enum: [docker], description: 'A program that runs as root has the Linux capabilities that Docker gives every container. If the field is absent, the program has only the capabilities in `cap_add`.'}
        cap_add: {type: array, items: {type: string}, description: 'Additional Linux capabilities, such as `NET_RAW`'}
        allow_oom_kills: {type: boolean, description: 'Killed processes do not fail the task'}
        allow_setuid: {type: boolean, description: '`sudo` and other setuid programs work'}
        network: {enum: [none, egress, hosts], description: 'The task''s network mode. With `egress`, the program can open connections to other hosts. With `hosts`, it can connect only to the hosts in `allow_hosts`.'}
        allow_hosts: {type: array, items: {type: string}, description: 'The hosts that a task with the network `hosts` may reach now. If the field is absent, such a task may reach no host.'}
        isolation: {enum: [gvisor], description: The task runs in gVisor. The field is absent for the default isolation.}
        timeouts:
          description: 'The durations `queue`, `pull`, `run`, `total`, `grace`, `idle` and `paused`, as in a `TaskRequest`. `total` and `idle` are absent if there is no such limit, and `paused` is absent if it has its default value.'
          type: object
          additionalProperties: {$ref: '#/components/schemas/Duration'}
        retry:
          description: 'The rules for running the task again after a failure'
          type: object
          properties:
            infrastructure: {type: integer, description: 'How many times the task is run again after an attempt was lost to a failure of the service'}
            program: {type: integer, description: 'How many times a failed program is run again. If the field is absent, a failed program is not run again.'}
            on_exit_codes: {type: array, items: {type: integer}, description: 'The exit codes after which the program is run again. If the field is absent, all codes except 0 count.'}
            backoff: {$ref: '#/components/schemas/Duration', description: 'The first delay before the program is run again. The delay doubles with each retry, up to 5m.'}
        delivery: {enum: [at_least_once, at_most_once], description: 'Whether the program may be started again after a failure of the service'}
        lease: {$ref: '#/components/schemas/Duration', description: 'How long the program may run without contact between its agent and the control nodes'}
        placement:
          description: 'Which nodes may run the task'
          type: object
          properties:
            zones: {type: array, items: {type: string}, description: 'The task runs only on nodes in one of these zones. If the field is absent, any zone is allowed.'}
            spread: {enum: [spread, pack], description: 'Whether the emptiest (`spread`) or the fullest (`pack`) node with enough capacity is preferred'}
            constraints: {type: array, items: {type: string}, description: 'Conditions on the labels of the node, all of which must hold'}
        priority: {type: integer, description: 'Among the waiting tasks of one key, the task with the highest priority starts first. If the field is absent, the priority is 0.'}
        has_registry_auth: {type: boolean, description: 'The task came with credentials for the registry, which are never returned'}
        max_output: {$ref: '#/components/schemas/Size', description: 'How much of stdout and of stderr is kept'}
        max_outputs: {$ref: '#/components/schemas/Size', description: 'How large the tar archive of `outputs` may be. If the field is absent, the limit is 64MiB.'}
        create_outputs: {type: boolean, description: 'Missing paths of `outputs` are created as directories'}
        labels: {type: object, additionalProperties: {type: string}, description: 'Names and values by which `GET /v2/tasks` finds the task'}
        retention: {$ref: '#/components/schemas/Duration', description: 'How long the cluster keeps the finished task. The request''s field `retention` says when it may be deleted earlier.'}

    TaskList:
      type: object
      additionalProperties: false
      required: [tasks]
      properties:
        tasks: {type: array, items: {$ref: '#/components/schemas/Task'}, description: 'One page of tasks, the newest first, without their output'}
        next_cursor: {type: string, description: 'The `cursor` with which you get the next page. The field is absent on the last page.'}

    BatchRequest:
      type: object
      additionalProperties: false
      required: [task]
      properties:
        task: {$ref: '#/components/schemas/TaskRequest', description: 'The task that all items have in common. This task can''t have `open_stdin`, `idle`, `max_inline` or `webhook`. It can have `await_files` only if the cluster has an object store.'}
        parallel: {type: integer, minimum: 1, maximum: 10000, default: 10000, description: How many items may be queued or running as tasks at the same time}
        webhook: {$ref: '#/components/schemas/Webhook', description: 'The webhook that the cluster calls once, when the whole batch has finished. A retry of the batch has the same webhook.'}
        rate: {type: number, minimum: 0.00001, maximum: 1000000, description: 'How many items may start per second, including later attempts. By default there is no limit. Starts are spaced evenly, and unused time is not saved up for a burst. Starts on an overloaded node are less even.'}
        halt: {$ref: '#/components/schemas/BatchHalt'}
        item_files: {type: boolean, description: 'Each item has files of its own, and starts only when they have arrived. The cluster needs an object store for this.'}
        name: {type: string, pattern: '^[A-Za-z1-9][A-Za-z0-9_.-]{0,127}$', description: 'Makes the batch the newest run of this name, which `GET /v2/batches/{id}` then finds, unless a schedule has the name. The keys of a team share their names.'}
        allow_empty: {type: boolean, description: 'Accepts a batch without items, which finishes at once and takes no files. A batch with a `name` may always be empty.'}
        item_pattern: {$ref: '#/components/schemas/ItemPattern'}
        columns: {type: array, items: {type: string}, description: 'The header of the table that the items were made from, with a name for each cell of an item''s `row`. The columns are ignored when requests with the same `Idempotency-Key` are compared.'}

    ItemPattern:
      type: object
      additionalProperties: false
      description: 'Shows people what the items add to the task, with `{column}` or `{}` where they differ. It has no effect, and does not count for the `Idempotency-Key`. In a response, `...` stands for what the request has not described in at most 16 KiB.'
      properties:
        args: {type: array, items: {type: string}, description: 'The rest of the command'}
        env: {type: array, items: {type: string}, description: 'The variables, each written as `KEY=value`'}
        secret_env: {type: array, items: {type: string}, description: 'The names of the first item''s secret variables. Only responses have this field.'}

    BatchHalt:
      type: object
      additionalProperties: false
      description: 'Says after how many failed items a batch stops early. Set either `failures` or `percent`. When the batch stops, the waiting items end as `cancelled`, and no more attempts are made.'
      properties:
        failures: {type: integer, minimum: 1, maximum: 1000000, description: The batch stops when this many items have failed}
        percent: {type: number, minimum: 0.0001, maximum: 100, description: The batch stops when this percentage of all its items has failed}
        now: {type: boolean, description: 'Also cancels the running items when the batch stops. Otherwise the running items may finish.'}

    BatchUpdate:
      type: object
      additionalProperties: false
      description: 'The settings that an update changes. An absent field keeps its value.'
      properties:
        parallel: {type: integer, minimum: 1, maximum: 10000, description: 'How many items may be queued or running at the same time'}
        rate: {type: number, minimum: 0, maximum: 1000000, description: 'How many items may start per second, from 0.00001. 0 removes the limit.'}
        paused: {type: boolean, description: 'Whether the batch starts no items and no further attempts'}

    BatchRetry:
      type: object
      additionalProperties: false
      description: 'The settings that a retry changes. An absent field keeps its value from the earlier batch. This also holds for the fields inside `resources` and `timeouts`.'
      properties:
        image: {type: string, description: The image that replaces the image of the earlier batch}
        registry_auth: {$ref: '#/components/schemas/RegistryAuth', description: 'The caller''s credentials for the registry of the image'}
        resources: {type: object, additionalProperties: true, description: 'New resource limits, with the fields that `resources` has in a `TaskRequest`'}
        timeouts: {type: object, additionalProperties: true, description: 'New timeouts, with the fields that `timeouts` has in a `TaskRequest`'}
        allow_hosts: {type: array, maxItems: 1000, items: {type: string}, description: 'The whole new allowlist, as in a `TaskRequest`. The new batch has the network `hosts`, whichever network the earlier batch had.'}
        env: {type: array, items: {type: string, pattern: '^[^=]+='}, description: 'Environment variables for all items, each written as `KEY=value`. Each replaces every earlier variable of its name, even a secret one or an item''s own. The other variables stay. If the items are rows of a table, a value with `{column}` is refused, because a retry cannot fill in cells.'}
        secret_env: {type: array, items: {type: string, pattern: '^[^=]+='}, description: 'Variables that work like those in `env`, but are stored encrypted and never returned'}
        secrets: {type: array, items: {type: string}, description: 'Stored secrets, as in a `TaskRequest`. Their variables replace earlier ones in the same way as those in `env`.'}
        files_tar: {$ref: '#/components/schemas/Content', description: 'A tar archive of up to 32 MiB. The archive''s files are added to the files of the earlier batch, and replace earlier files with the same path.'}
        files_digest: {type: string, description: 'A text that identifies the files of `files_tar`. The cluster compares this text instead of the archive when a request is repeated, as in a `TaskRequest`.'}
        parallel: {type: integer, minimum: 1, maximum: 10000, description: How many items may be queued or running as tasks at the same time}
        rate: {type: number, minimum: 0.00001, maximum: 1000000, description: How many items may start per second}
        halt: {$ref: '#/components/schemas/BatchHalt'}
        failed_only: {type: boolean, description: 'Leaves out the items that have succeeded, even if the cluster no longer has their results'}

    BatchItem:
      type: object
      additionalProperties: false
      properties:
        args: {type: array, items: {type: string}, description: 'The arguments that are appended to the task''s `command` for this item'}
        env: {type: array, items: {type: string}, description: 'Environment variables for this item, each written as `KEY=value`. Each replaces the variable of the same name in the task''s `env`.'}
        secret_env: {type: array, items: {type: string, pattern: '^[^=]+='}, description: 'Secret environment variables for this item, each written as `KEY=value`. They are stored encrypted and never returned, and a retry keeps them. Each replaces the variable of the same name in the task''s `env` or `secret_env`. The item''s own `env` must not have the same name. Leave the values out of `name` and `cells`, because the result returns those. The field needs log version 9.'}
        stdin: {$ref: '#/components/schemas/Content', description: 'The standard input for this item, which replaces the task''s `stdin`'}
        name: {type: string, description: 'The input that the item was made from, such as a line of a file. The name is returned in the item''s result, and the program does not see it. The name is ignored when requests with the same `Idempotency-Key` are compared.'}
        cells: {type: object, additionalProperties: {type: string}, description: 'If the item was made from a row of a table, the values of that row by column. Like `name`, the cells are returned in the result, are hidden from the program, and are ignored when requests are compared.'}
        line: {type: integer, minimum: 1, description: 'The number of the line of the input on which the item begins. The cluster treats it like `name`.'}
        row: {type: array, items: {type: string}, description: 'The item''s whole row, with at most one cell for each of the batch''s `columns`. It counts for the `Idempotency-Key`.'}

    Batch:
      type: object
      additionalProperties: false
      required: [id, owner, cid, state, counts, parallel, submitted_at, spec]
      properties:
        id: {type: string, description: 'The id that names the batch in other calls'}
        owner: {type: string, description: 'The API key that the batch belongs to, or `team:NAME` if it belongs to a team'}
        submitted_by: {type: string, description: 'If the batch belongs to a team, the API key that submitted the batch'}
        cid: {type: string, description: The correlation id of the request that created the batch}
        idempotency_key: {type: string, description: 'The `Idempotency-Key` with which the batch was submitted, if there was one'}
        state: {enum: [uploading, running, finished], description: 'The batch''s state. A batch is `uploading` while the cluster receives its items or files, and no item runs during that time. A batch is `finished` when every item has its result.'}
        cancelled: {type: boolean, description: 'The batch was cancelled. It finishes when its programs have ended.'}
        counts: {$ref: '#/components/schemas/BatchCounts'}
        parallel: {type: integer, description: 'How many items may be queued or running as tasks at the same time'}
        rate: {type: number, description: 'How many items may start per second. The field is absent if there is no limit.'}
        halt: {$ref: '#/components/schemas/BatchHalt'}
        halted: {type: boolean, description: 'The batch has stopped early, because the condition in `halt` was met. The batch finishes when its programs have ended.'}
        paused: {type: boolean, description: 'The batch starts no items until it is resumed. `state` does not show this.'}
        item_files: {type: boolean, description: Each item has files of its own}
        item_files_stored: {type: integer, description: 'The number of items, counted from the first item, whose own files are in the object store'}
        results_gone: {type: integer, description: How many results the cluster has deleted although the batch still exists}
        warning: {type: string, description: 'A warning with advice on what to do. It is for the response to a submission, a retry or an update.'}
        image_digest: {type: string, description: 'The digest of the one image that all items run. The field is absent until an item has looked up the tag.'}
        retry_of: {type: string, description: 'If this batch is a retry, the id of the batch whose unsuccessful items it repeats'}
        retries: {type: array, items: {type: string}, description: 'The ids of the batch''s retries and of their retries, the oldest first. Only `GET /v2/batches/{id}` returns this field.'}
        name: {type: string, description: 'The name with which the batch was submitted. A retry has the name of the batch that it repeats.'}
        columns: {type: array, items: {type: string}, description: 'The `columns` with which the batch was submitted. Lists of batches omit this field.'}
        scheduled: {type: boolean, description: 'The schedule with the batch''s name has started the batch'}
        catch_up_at: {type: string, format: date-time, description: 'The earlier time for which somebody has started this run of a schedule, or the run that it retries'}
        ambiguous_because: {type: string, description: 'Lists the batches that you may have meant, if another batch of this name is unfinished, or if the name hides one of your own. Do not change, retry or delete the batch then without asking for an id. The field is set only if you asked for the batch by its name.'}
        own_unfinished: {type: string, description: 'The id of an unfinished batch that your key has started under this name, although the name stands for this run. If you are waiting for a batch, you probably mean that one. The field is set only if you asked for the batch by its name.'}
        outdated_because: {type: string, description: 'Says that the results are older than you may expect, because the schedule has not started a run that was due after this batch had finished. The field is set only if you asked for the batch by its name.'}
        waiting_because: {type: string, description: 'Why the next item is waiting. The field is set only while no item is running, or while the batch is paused.'}
        limited_because: {type: string, description: 'Why items wait while the batch makes progress, such as a full cluster, `parallel` or `rate`. Only `GET /v2/batches/{id}` returns this field.'}
        webhook: {$ref: '#/components/schemas/BatchWebhook'}
        submitted_at: {type: string, format: date-time, description: 'When the cluster accepted the batch'}
        finished_at: {type: string, format: date-time, description: 'When the last item got its result. The field is absent until then.'}
        files_stored: {type: boolean, description: 'The object store has the files that the batch waited for because of `await_files`'}
        item_pattern: {$ref: '#/components/schemas/ItemPattern'}
        spec: {$ref: '#/components/schemas/Spec'}

    BatchWebhook:
      type: object
      additionalProperties: false
      description: 'The delivery status of the webhook of a batch. Only `GET /v2/batches/{id}` returns this status.'
      required: [state]
      properties:
        state: {enum: [not_due, calling, done], description: 'The state of the delivery. The state is `not_due` until the batch has finished. It is `done` when the receiver has accepted a call, or when the delivery has expired or was removed.'}
        tries: {type: integer, description: How many calls have failed since the last change of leader}
        last_error: {type: string, description: Why the last call failed}
        next_try_at: {type: string, format: date-time, description: The earliest time of the next call}

    BatchCounts:
      type: object
      additionalProperties: false
      description: 'How many items are in each state. The counts add up to `items`.'
      required: [items, waiting, running, succeeded, failed, cancelled]
      properties:
        items: {type: integer, description: 'How many items the batch has'}
        waiting: {type: integer, description: 'How many items wait for their turn, for a node or for a retry'}
        running: {type: integer, description: 'How many items are assigned to a node or are running'}
        succeeded: {type: integer, description: How many items have exited with 0}
        failed: {type: integer, description: How many items have ended without succeeding and without being cancelled}
        cancelled: {type: integer, description: 'How many items have ended with the outcome `cancelled`'}

    BatchList:
      type: object
      additionalProperties: false
      required: [batches]
      properties:
        batches: {type: array, items: {$ref: '#/components/schemas/Batch'}, description: 'One page of batches, the newest first'}
        next_cursor: {type: string, description: 'The `cursor` with which you get the next page. The field is absent on the last page.'}

    BatchResults:
      type: object
      additionalProperties: false
      required: [results, next, counts]
      properties:
        results: {type: array, items: {$ref: '#/components/schemas/BatchResult'}, description: 'One page of results, in the order in which their items ended'}
        next: {type: integer, description: 'The value of `after` for the next page'}
        counts: {$ref: '#/components/schemas/BatchCounts'}
        paused: {type: boolean, description: 'The batch, or a retry that the results wait for, is paused'}

    Network:
      type: object
      additionalProperties: false
      required: [network, allow_hosts, refused_hosts]
      description: The hosts that a task may reach now, and the hosts that it was not allowed to reach
      properties:
        network: {type: string, enum: [none, egress, hosts], description: The network mode with which the task was submitted}
        allow_hosts: {type: array, items: {type: string}, description: 'The current egress allowlist. The list is empty unless the network is `hosts`.'}
        refused_hosts:
          type: array
          items: {$ref: '#/components/schemas/RefusedHost'}
          description: The last 32 hosts that the task's last attempt was not allowed to reach. The most recently refused host is last. A host is removed from this list when a change of the allowlist allows that host.
    RefusedHost:
      type: object
      additionalProperties: false
      required: [host, reason, last_at]
      description: A host that a task with the network `hosts` was not allowed to reach, or could not reach
      properties:
        host: {type: string, description: 'A name or an address with an optional port, written as an entry of `allow_hosts`'}
        reason:
          type: string
          description: |
            Why the connection was refused. `not_listed` means that the allowlist lacks the host. `no_name` means that a
            connection to port 80 or 443 did not say which host name it was for. `denied_address` means that the node
            lets no task reach the host's address. `local_address` means that the address is the task's own machine, a
            link-local address or a cloud's metadata server, which no setting opens.
            `too_many_connections` means that the task or its owner has too many
            connections on the node. `bad_request` means that an HTTP request was malformed, or could have revealed a
            secret. Three reasons concern hosts that get a secret in a header. `no_secret` means that
            the secret has been removed, or that the node has not got it. `not_trusted` means that the program has not
            accepted the task's certificate authority. `bad_certificate` means that the node could not verify the
            server's certificate. Five reasons concern allowed hosts. `no_such_host` means that the name has no IPv4
            address. `dns_failed` means that the name server has failed or has not answered in time. `connection_refused`,
            `timed_out` and `unreachable` say why the node could not connect to the host.
            Adding the host to the allowlist helps only with the first two reasons. Later
            releases may add more reasons.
        last_at: {type: string, format: date-time, description: 'When a connection to the host was last refused, by the clock of the task''s node'}
    BatchResult:
      type: object
      additionalProperties: false
      required: [position, index, original_index, outcome]
      properties:
        position: {type: integer, minimum: 1, description: 'The number of the result, from 1, in the order in which the items ended'}
        index: {type: integer, minimum: 0, description: 'The number of the item, from 0, in the order in which the request listed the items'}
        original_index: {type: integer, minimum: 0, description: 'The item''s index in the first batch. In a retry, this can differ from `index`.'}
        args: {type: array, items: {type: string}, description: 'The arguments that the item appended to the task''s `command`'}
        name: {type: string, description: 'The item''s `name`'}
        cells: {type: object, additionalProperties: {type: string}, description: 'The item''s `cells`'}
        line: {type: integer, description: 'The item''s `line`'}
        row: {type: array, items: {type: string}, description: 'The item''s `row`'}
        retried_in: {type: string, description: 'If `retries=true` has replaced the item''s own result with the result of a retry, the id of that retry'}
        task: {type: string, description: 'The id of the item''s task. The field is absent if the batch ended before the item''s turn.'}
        outcome: {$ref: '#/components/schemas/Outcome'}
        exit_code: {type: integer, description: 'The program''s exit code. The field is absent unless the program ended by itself.'}
        forgotten: {type: boolean, description: 'The cluster has deleted the record of the item''s task, so the result lacks details such as `signal`, `reason`, `stdout`, `stderr` and `outputs`.'}
        signal: {type: string, description: 'The signal that ended the program, if one did'}
        reason: {type: string, description: 'Why the item has this outcome, as human-readable text'}
        refused_hosts: {type: array, maxItems: 32, items: {$ref: '#/components/schemas/RefusedHost'}, description: 'The last 32 hosts that the finished task was not allowed to reach. The most recently refused host is last.'}
        hint: {type: string, description: 'A guess at what a failed program may have lacked, as human-readable text'}
        image_digest: {type: string, description: 'The digest of the image that the item ran'}
        warning: {type: string, description: 'Why the item may not have done what was meant, as in a `Task`'}
        stdout: {$ref: '#/components/schemas/Stream', description: 'What the program wrote to standard output, up to `max_inline`'}
        stderr: {$ref: '#/components/schemas/Stream', description: 'What the program wrote to standard error, up to `max_inline`'}
        output_incomplete: {type: boolean, description: 'Some output could not be fetched for this response. Fetch the missing output with `GET /v2/tasks/{id}/output`.'}
        outputs: {$ref: '#/components/schemas/Outputs'}
        stored: {type: boolean, description: 'Whether the cluster''s object store has the item''s output and files, as in a `Task`'}
        not_stored_because: {type: string, description: 'The reason why `stored` is false'}

    ObjectStore:
      type: object
      additionalProperties: false
      required: [enabled, max_result]
      properties:
        enabled: {type: boolean, description: 'Whether the cluster uses an object store. The value is false if the cluster has no object store, or if the cluster''s upgrade is not finalized. Results are then only on the agents.'}
        max_result: {$ref: '#/components/schemas/Size', description: 'How much a task of the caller may keep of its stdout, of its stderr and of its output files'}
        url: {type: string, description: The URL of the object store. Only operators get this field.}
        problem: {type: string, description: 'Why the responding node could not write, read and delete its last test object. Only operators get this field.'}
        refuses_writes: {type: boolean, description: 'Despite `problem`, the store reads and deletes objects, so it is probably full. Only operators get this field.'}
        refused_recently: {type: boolean, description: 'The store has refused a write of the responding node in the last 15 minutes. Only operators get this field.'}
        nearly_full: {type: string, description: 'How little space a store in a directory has left, if that is less than a tenth. Only operators get this field.'}
        waiting: {type: integer, description: 'How many results are only on an agent, and wait to be copied to the object store. Only operators get this field.'}
        awaits_sweep: {type: boolean, description: 'The cluster was restored or recovered, and keeps the objects that it does not know until an admin calls `POST /v2/cluster/sweep`. Only operators get this field.'}

    Backup:
      type: object
      additionalProperties: false
      required: [id, time, bytes, key]
      properties:
        id: {type: string, description: The name of the backup and of its folder in the object store}
        time: {type: string, format: date-time, description: When the cluster's state was saved}
        bytes: {type: integer, description: 'The size of the backup in bytes, without the layers and results that the backup refers to'}
        key: {type: string, description: The fingerprint of the key for which the backup is encrypted}
        lacks_results: {type: boolean, description: 'The cluster has stopped keeping deleted results for this backup, to free a full object store'}

    Backups:
      type: object
      additionalProperties: false
      required: [interval, stored, held_bytes]
      properties:
        'off': {type: string, description: Why the cluster makes no backups. The field is absent if the cluster makes backups.}
        interval: {type: string, description: 'The time between two backups, such as `1h`'}
        problem: {type: string, description: Why a backup is overdue. The field is absent if no backup is overdue.}
        stored: {type: array, items: {$ref: '#/components/schemas/Backup'}, description: 'The backups that are kept, the newest first'}
        missing: {type: integer, description: How many further backups are missing or damaged in the object store}
        unchecked: {type: string, description: 'Why the backups could not be compared with the object store. `stored` then has those that were there last.'}
        verified: {type: boolean, description: Whether this request has read the newest backup and found its checksum unchanged}
        batches_without_records: {type: array, items: {type: string}, description: 'The IDs of batches whose records, to which the backups refer, are missing in the object store'}
        last_file: {type: string, format: date-time, description: When a caller last saved a snapshot of the cluster's state to a file}
        held_bytes: {type: integer, description: The size in bytes of the deleted image layers that stay in the object store because backups need them}

    RemovedBackups:
      type: object
      additionalProperties: false
      required: [removed, missing, files, left, freed_bytes, held_bytes]
      properties:
        removed: {type: array, items: {$ref: '#/components/schemas/Backup'}, description: 'The intact backups that are deleted, the newest first'}
        missing: {type: integer, description: How many missing or damaged backups are removed too}
        files: {type: integer, description: How many backups to files no longer keep their layers in the object store}
        left: {type: integer, description: How many backups remain in the object store}
        freed_bytes: {type: integer, description: 'The size of the deleted backups, and of the deleted layers that only the removed backups have needed'}
        held_bytes: {type: integer, description: The size of the deleted layers that still stay for other backups}

    Sweep:
      type: object
      additionalProperties: false
      required: [folders, awaited]
      properties:
        folders: {type: integer, description: How many unknown folders were found or deleted}
        awaited: {type: boolean, description: Whether the cluster keeps unknown objects until an admin calls `POST /v2/cluster/sweep`}

    ScheduleRequest:
      type: object
      additionalProperties: false
      required: [cron, task]
      properties:
        cron: {type: string, description: 'When the schedule runs: minute, hour, day of the month, month and day of the week, as in `0 3 * * *`. The words `@hourly`, `@daily`, `@weekly`, `@monthly` and `@yearly` work too.'}
        time_zone: {type: string, default: UTC, description: 'The time zone of `cron`, such as `Europe/Berlin`. If you give it, the programs run in it too, unless the task sets `TZ`.'}
        overlap: {type: boolean, description: 'Starts a run even while an earlier run or its retry is unfinished. By default, that run is skipped.'}
        replace: {type: boolean, description: 'Replaces the schedule of this name even if it runs with another key of your team'}
        task: {$ref: '#/components/schemas/TaskRequest', description: 'The task, with the same restrictions as in a batch. Its `retention` is 7 days by default.'}
        webhook: {$ref: '#/components/schemas/Webhook', description: 'The webhook that the cluster calls when a run has finished, was skipped or could not start'}
        name: {type: string, description: 'If present, it must equal the name in the path'}
        allow_empty: {type: boolean, description: 'Has no effect, because a schedule may always have no items'}
        parallel: {type: integer, minimum: 1, maximum: 10000, default: 10000, description: How many items may be queued or running as tasks at the same time}
        rate: {type: number, minimum: 0.00001, maximum: 1000000, description: 'How many items may start per second, including later attempts. By default there is no limit. Starts are spaced evenly, and unused time is not saved up for a burst. Starts on an overloaded node are less even.'}
        halt: {$ref: '#/components/schemas/BatchHalt'}
        item_files: {type: boolean, description: 'Each item has files of its own, and starts only when they have arrived. The cluster needs an object store for this.'}
        item_pattern: {$ref: '#/components/schemas/ItemPattern'}
        columns: {type: array, items: {type: string}, description: 'The header of the table that the items were made from, with a name for each cell of an item''s `row`. The columns are ignored when requests with the same `Idempotency-Key` are compared.'}

    ScheduleAdoption:
      type: object
      additionalProperties: false
      properties:
        webhook: {$ref: '#/components/schemas/Webhook', description: 'The schedule''s webhook from now on. By default it has none.'}

    Schedule:
      type: object
      additionalProperties: false
      required: [name, owner, cron, time_zone, next, runs, items, updated_at, spec]
      properties:
        name: {type: string, description: 'The name of the schedule and of its runs'}
        owner: {type: string, description: 'The API key that the schedule belongs to, or `team:NAME` if it belongs to a team'}
        submitted_by: {type: string, description: 'If the schedule belongs to a team, the API key with which it runs. That is the key that stored or adopted it.'}
        key_name: {type: string, description: 'The name of the API key with which the schedule runs. The field is absent if the key has no name, or the cluster no longer knows the key.'}
        key_expires_at: {type: string, format: date-time, description: 'When the key with which the schedule runs expires, which stops the schedule. It is absent if the key never expires, or was revoked.'}
        cron: {type: string, description: 'When the schedule runs'}
        time_zone: {type: string, description: 'The time zone of `cron`, whose offsets the times in `next` and `runs` have'}
        sets_tz: {type: boolean, description: 'The programs run in `time_zone`. The field is absent if the request named no zone, or if release 1.5.0 or an earlier one stored the schedule.'}
        overlap: {type: boolean, description: 'Runs may overlap'}
        paused: {type: boolean, description: 'The schedule skips its due times until it is resumed'}
        stopped_because: {type: string, description: 'Why the schedule cannot start any run, for example because its key was revoked'}
        attention:
          type: object
          additionalProperties: false
          description: Why the schedule needs attention. The field is absent if all is well, or if the schedule is paused.
          required: [reason, cause]
          properties:
            reason: {enum: [failed, stopped, overdue], description: 'The newest run has `failed`, the schedule is `stopped` and cannot start any run, or its last due time is `overdue` because it was skipped or has not started within a minute.'}
            cause: {type: string, description: 'What has happened, for people'}
            batch: {type: string, description: 'The id of the run whose items have failed'}
        next: {type: array, items: {type: string, format: date-time}, description: 'The next due times. The first is in the past while a run is late. The list is empty while the schedule is paused or stopped.'}
        runs: {type: array, items: {$ref: '#/components/schemas/ScheduleRun'}, description: 'The last runs, the newest first'}
        items: {type: integer, description: 'How many items each run has'}
        webhook: {type: boolean, description: 'The schedule has a webhook'}
        updated_at: {type: string, format: date-time, description: 'When the schedule was created or last replaced'}
        upload: {type: string, description: 'While the new schedule waits for its files, the id with which you send them to the routes of batches'}
        warning: {type: string, description: 'A warning about the times, the command, the input or the adoption. Only the responses that store or adopt the schedule have this field.'}
        replaced: {type: string, description: 'The key, the times and the command of the earlier schedule of this name, for people. Only the response that stores the schedule has this field.'}
        item_pattern: {$ref: '#/components/schemas/ItemPattern', description: 'What each item adds to `spec`. Lists omit this field.'}
        columns: {type: array, items: {type: string}, description: 'The `columns` with which the schedule was stored. Lists omit this field.'}
        parallel: {type: integer, description: How many items may be queued or running as tasks at the same time}
        rate: {type: number, description: 'How many items may start per second. The field is absent if there is no limit.'}
        halt: {$ref: '#/components/schemas/BatchHalt'}
        item_files: {type: boolean, description: Each item has files of its own}
        spec: {$ref: '#/components/schemas/Spec'}

    ScheduleRun:
      type: object
      additionalProperties: false
      required: [due_at, state]
      properties:
        due_at: {type: string, format: date-time, description: 'When the run was due, or the time for which somebody started it'}
        until: {type: string, format: date-time, description: 'If present, the entry stands for all due times from `due_at` to this one, which did not start for the same reason'}
        manual: {type: boolean, description: 'The run was started on request'}
        state: {enum: [running, succeeded, failed, skipped], description: 'A run has `failed` if one of its items did not succeed, or if the cluster refused to start it. A later retry does not change the state.'}
        fixed: {type: boolean, description: 'Retries have made up for all items that had not succeeded'}
        reason: {type: string, description: 'Why the run did not start'}
        batch: {type: string, description: 'The id of the run''s batch. The field is absent if the run did not start.'}
        counts: {$ref: '#/components/schemas/BatchCounts'}

    ScheduleInput:
      type: object
      additionalProperties: false
      required: [items]
      properties:
        items: {type: array, items: {$ref: '#/components/schemas/BatchItem'}, description: 'One page of items, without their `secret_env`. An item without a `stdin` of its own has that of the task.'}
        next_cursor: {type: string, description: 'The `cursor` with which you get the next page. The field is absent on the last page.'}

    ScheduleList:
      type: object
      additionalProperties: false
      required: [schedules]
      properties:
        schedules: {type: array, items: {$ref: '#/components/schemas/Schedule'}, description: 'One page of schedules, ordered by owner and name'}
        next_cursor: {type: string, description: 'The `cursor` with which you get the next page. The field is absent on the last page.'}

    Webhook:
      type: object
      additionalProperties: false
      required: [url, secret]
      description: |
        A webhook is a URL to which the cluster posts a `WebhookEvent`. The request is signed as the Standard Webhooks
        specification describes. The cluster repeats the call for up to 24 hours, until the receiver responds with a
        status of 2xx or 410. The URL and the secret are stored encrypted and never returned. The API key's quotas
        `networks` and `hosts` must allow connections to the receiver.
      properties:
        url: {type: string, maxLength: 2048, description: 'The receiver''s URL, with the scheme http or https. The receiver''s IP address must be public, unless an operator has allowed that address. Redirects are not followed.'}
        secret: {type: string, pattern: '^whsec_', description: 'The secret that signs the calls. It consists of `whsec_` followed by 24 to 64 random bytes in base64.'}

    WebhookEvent:
      type: object
      additionalProperties: false
      required: [type, timestamp, data]
      properties:
        type: {enum: [task.finished, batch.finished, schedule.skipped, schedule.failed], description: 'Whether a task or a batch has finished, a schedule has skipped a run, or the cluster has refused to start a run'}
        timestamp: {type: string, format: date-time, description: When the task or batch finished}
        data:
          description: 'Which task or batch has finished, and how it ended. The event has no output.'
          type: object
          additionalProperties: false
          required: [id]
          properties:
            id: {type: string, description: 'The id of the task or batch, or of the event of a schedule. The header `webhook-id` has the same value.'}
            idempotency_key: {type: string, description: 'The `Idempotency-Key` with which the task or batch was submitted, if there was one'}
            outcome: {$ref: '#/components/schemas/Outcome', description: How the task has ended. Only the event of a task has this field.}
            exit_code: {type: integer, description: The program's exit code. Only the event of a task has this field.}
            counts: {$ref: '#/components/schemas/BatchCounts', description: How many items have ended in each way. Only the event of a batch has this field.}
            name: {type: string, description: 'The name of the batch or schedule, if it has one'}
            run: {$ref: '#/components/schemas/ScheduleRun', description: The run that did not start. Only the event of a schedule has this field.}

    WebhookList:
      type: object
      additionalProperties: false
      required: [deliveries, waiting]
      properties:
        deliveries:
          description: 'One page of the events that their receivers have not accepted yet, the oldest first'
          type: array
          items:
            type: object
            additionalProperties: false
            required: [owner, event, expires_at]
            properties:
              owner: {type: string, description: 'The key that the task or batch belongs to, or `team:NAME`'}
              event: {$ref: '#/components/schemas/WebhookEvent', description: 'The body that the receiver gets'}
              expires_at: {type: string, format: date-time, description: A call that fails after this time is not repeated.}
              tries: {type: integer, description: 'How many calls have failed since the last change of leader. The field is absent if no call has failed, or if the leader does not respond.'}
              last_error: {type: string, description: Why the last call failed}
              next_try_at: {type: string, format: date-time, description: The earliest time of the next call}
        waiting: {type: integer, description: The number of waiting deliveries on all pages together}
        next_cursor: {type: string, description: 'The `cursor` with which you get the next page. The field is absent on the last page.'}

    RemovedWebhooks:
      type: object
      additionalProperties: false
      required: [removed]
      properties:
        removed: {type: integer, description: How many deliveries were removed}

    OutputEvent:
      type: object
      additionalProperties: false
      required: [attempt, stream, offset, encoding, data]
      properties:
        attempt: {type: integer, minimum: 1, description: 'The attempt that wrote this piece of output. The output of a new attempt starts again at offset 0.'}
        stream: {enum: [stdout, stderr], description: 'The stream that this piece belongs to'}
        offset: {type: integer, minimum: 0, description: 'Where this piece begins in its stream, in bytes'}
        encoding: {enum: [utf-8, base64], description: 'How `data` is encoded. The encoding may differ from piece to piece.'}
        data: {type: string, description: 'The bytes, as text or in base64, as `encoding` says'}

    Capacity:
      type: object
      additionalProperties: false
      required: [cpu, memory]
      properties:
        cpu: {$ref: '#/components/schemas/CPU'}
        memory: {$ref: '#/components/schemas/Size'}
        gpus: {type: integer, description: 'The number of GPUs. The field is absent for none.'}
    Dataset:
      type: object
      additionalProperties: false
      required: [name]
      properties:
        name: {type: string, description: 'The name by which a task mounts the data set'}
        teams: {type: array, items: {type: string}, description: 'The teams that may use the data set, or `*` for all callers. Only operators get this field.'}
        problem: {type: string, description: 'Why the data set cannot be used now. The field is absent if it can.'}
    DatasetList:
      type: object
      additionalProperties: false
      required: [datasets]
      properties:
        datasets: {type: array, items: {$ref: '#/components/schemas/Dataset'}, description: 'The data sets, sorted by name'}
    Node:
      type: object
      additionalProperties: false
      required: [id, name, zone, status, drain, capacity, reserved, free, attempts, epoch]
      properties:
        id: {type: string, description: 'The permanent id of the node'}
        name: {type: string, description: 'A name for people. Calls accept the name instead of the id if no other node has the same name.'}
        zone: {type: string, description: 'The node''s zone, which tasks can select with `placement.zones`'}
        status: {enum: [ready, draining, lost, left], description: 'The node''s status. A `ready` node is registered. A `draining` node continues its tasks and accepts no new tasks. A node is `lost` when its lease has expired. A node has `left` when it has ended its tasks and given up its lease.'}
        drain: {type: boolean, description: 'Whether an operator has drained the node, so that it gets no new tasks'}
        unfit: {type: string, description: 'If the node is unhealthy, the reason why it accepts no tasks now'}
        set_aside:
          type: array
          description: The kinds of task that the scheduler does not send to this node at present. The node is set aside for a kind of task when it has failed to start such a task, and another node has then started that task.
          items:
            type: object
            required: [owner, work, outcome, reason, since, trial_at]
            properties:
              owner: {type: string, description: The key or team whose tasks are affected}
              work: {type: string, description: 'A description of the affected tasks, as human-readable text'}
              outcome: {type: string, description: The outcome of the attempt that failed to start}
              reason: {type: string, description: Why the start has failed}
              since: {type: string, format: date-time, description: When the scheduler stopped sending these tasks to the node}
              trial_at: {type: string, format: date-time, description: 'When the node gets the next of these tasks, to test whether the node has recovered'}
        capacity: {$ref: '#/components/schemas/Capacity', description: 'The CPU and memory that the node offers to tasks'}
        reserved: {$ref: '#/components/schemas/Capacity', description: 'The CPU and memory that the node''s current attempts have reserved, whether they use it or not'}
        free: {$ref: '#/components/schemas/Capacity', description: 'The CPU and memory that are not reserved, which is `capacity` minus `reserved`'}
        attempts: {type: integer, minimum: 0, description: The number of attempts that are running on the node}
        labels: {type: object, additionalProperties: {type: string}, description: 'The labels that the operator has given the node. Tasks can select them with `placement.constraints`.'}
        team: {type: string, description: 'If the node is reserved for a team, the name of that team. The node runs only that team''s tasks.'}
        pool: {type: string, description: 'If the node''s machine belongs to a pool, the name of that pool'}
        gpu_model: {type: string, description: 'The model of the node''s GPUs. Their number is in `capacity`.'}
        datasets: {type: array, items: {$ref: '#/components/schemas/Dataset'}, description: 'The node''s data sets, sorted by name'}
        pids: {type: integer, description: 'How many processes and threads all tasks of the node may have together. The field is absent if there is no limit.'}
        attributes:
          type: object
          additionalProperties: {type: string}
          description: |
            The properties that the agent reported when it registered. `egress` is `true` if tasks on the node can have
            a network. `hosts` is `true` if tasks can have an egress allowlist, and `gvisor` is `true` if tasks can run
            in gVisor. `warm_slots` is how many warm containers the agent may start.
        engine: {type: string, description: 'The node''s container engine and that engine''s version, as human-readable text'}
        version: {type: string, description: 'The version of ECS that the node''s agent runs'}
        epoch: {type: integer, description: 'The lease epoch, which is a number that identifies the agent''s current registration'}
        registered_at: {type: string, format: date-time, description: 'When the node''s agent last registered'}
        sandboxes: {type: integer, description: 'How many sandboxes run on the node, without those that are being stopped. The field is absent if there are none, and is always absent in the overview.'}
        no_room_for: {type: array, items: {type: string}, description: 'The ids of the sandboxes for which no other node would have capacity if all sandboxes of this node moved now. Only `GET /v2/nodes/{id}` returns this field.'}
        recent_attempts:
          type: object
          additionalProperties: false
          description: How the node's last attempts have ended, for up to 20 attempts. The field is absent if no attempt has ended in the last hour.
          required: [ended, failed, suspect]
          properties:
            ended: {type: integer, description: 'The number of recent attempts. It leaves out attempts that were cancelled, were lost with the node, or had a missing, denied or invalid image.'}
            failed: {type: integer, description: How many of the recent attempts did not exit with 0.}
            suspect: {type: boolean, description: 'Whether the node has entries in `set_aside`.'}
    NodeList:
      type: object
      additionalProperties: false
      required: [nodes]
      properties:
        nodes: {type: array, items: {$ref: '#/components/schemas/Node'}, description: 'Every agent that the cluster knows, sorted by id'}

    Overview:
      type: object
      additionalProperties: false
      required: [time, has_leader, minutes, hour, waiting, running, reserved, running_tasks, failed_tasks, batches]
      properties:
        time: {type: string, format: date-time, description: The current time by the clock of the responding node.}
        has_leader: {type: boolean, description: 'Whether the responding node knows a leader. If the node knows none, the other fields may be outdated.'}
        minutes: {type: array, items: {$ref: '#/components/schemas/Period'}, description: 'One entry for each of the last 60 minutes. The current minute is last.'}
        hour: {$ref: '#/components/schemas/Period', description: The total of the entries in `minutes`.}
        periods: {type: array, items: {$ref: '#/components/schemas/Period'}, description: 'Only with `hours`. One entry for each minute of one hour, or for each quarter of several hours. The current period is last.'}
        total: {$ref: '#/components/schemas/Period', description: The total of the entries in `periods`.}
        waiting: {type: integer, description: How many tasks wait for a node or for a retry.}
        running: {type: integer, description: 'How many tasks are assigned to a node, or run there.'}
        reserved: {$ref: '#/components/schemas/Capacity', description: The CPU and memory that the running tasks have reserved.}
        stuck: {$ref: '#/components/schemas/Task', description: 'The oldest task that has waited for a node for more than 30 seconds. An item of a batch does not count while other items of that batch are running.'}
        running_tasks: {type: array, items: {$ref: '#/components/schemas/Task'}, description: The 6 oldest running tasks.}
        failed_tasks: {type: array, items: {$ref: '#/components/schemas/Task'}, description: 'The last 6 tasks that have failed within the last hour, with the beginning of their output. With `hours`, the list covers that time, and has only one item of each batch.'}
        batches: {type: array, items: {$ref: '#/components/schemas/Batch'}, description: 'Up to 6 batches. Unfinished batches come first, followed by the newest finished batches.'}
        schedules:
          type: array
          description: Up to 20 schedules that need attention, followed by up to 6 paused ones.
          items:
            type: object
            additionalProperties: false
            required: [name, owner, reason, cause]
            properties:
              name: {type: string, description: The name of the schedule.}
              owner: {type: string, description: The API key or team that the schedule belongs to.}
              reason: {enum: [failed, stopped, overdue, paused], description: 'As in the `attention` of a `Schedule`, or `paused`.'}
              cause: {type: string, description: 'What has happened, for people.'}
              batch: {type: string, description: The id of the run whose items have failed.}
        schedules_needing_attention: {type: integer, description: How many schedules need attention.}
        cluster:
          type: object
          additionalProperties: false
          description: A summary of the cluster. Only keys with the role `operate` or `admin` get this field.
          required: [name, zones]
          properties:
            name: {type: string, description: The name of the cluster.}
            warnings: {type: array, items: {type: string}, description: 'Warnings for people about control nodes, certificates, disks, automatic scaling, and agents that cannot register.'}
            zones: {type: array, items: {$ref: '#/components/schemas/Zone'}, description: 'The zones that have agents, sorted by name.'}
    Period:
      type: object
      additionalProperties: false
      description: The figures for one period of time. A task is counted in the period in which it finished. The task's CPU and memory are counted in the periods in which the task held them.
      required: [start, succeeded, failed, cancelled, reserved, used]
      properties:
        start: {type: string, format: date-time, description: When the period began.}
        succeeded: {type: integer, description: How many tasks exited with 0.}
        failed: {type: integer, description: How many tasks ended without succeeding and without being cancelled.}
        cancelled: {type: integer, description: How many tasks were cancelled.}
        waited: {$ref: '#/components/schemas/Percentiles', description: The time from a task's submission until it first got a node.}
        ran: {$ref: '#/components/schemas/Percentiles', description: The run time of the programs.}
        reserved: {$ref: '#/components/schemas/Capacity', description: 'The CPU and memory that tasks had reserved, on average over the period.'}
        used: {$ref: '#/components/schemas/Capacity', description: 'The CPU and memory that tasks used, on average over the period. Only tasks that have finished by now are included. The figures come from each task''s CPU time and peak memory.'}
    Percentiles:
      type: object
      additionalProperties: false
      description: Durations in milliseconds, with an error of at most 5%.
      required: [p50_ms, p95_ms]
      properties:
        p50_ms: {type: number, description: The median.}
        p95_ms: {type: number, description: The 95th percentile.}
    Zone:
      type: object
      additionalProperties: false
      required: [name, agents, accepting, sick, capacity, reserved, nodes]
      properties:
        name: {type: string, description: The name of the zone.}
        agents: {type: integer, description: 'How many agents the zone has, without those that have left the cluster.'}
        accepting: {type: integer, description: How many agents of the zone accept new tasks.}
        sick: {type: integer, description: 'How many agents of the zone are lost, are unhealthy, or have entries in `set_aside`.'}
        capacity: {$ref: '#/components/schemas/Capacity', description: The total CPU and memory of the zone's agents that are not lost.}
        reserved: {$ref: '#/components/schemas/Capacity', description: The part of `capacity` that tasks have reserved.}
        nodes: {type: array, items: {$ref: '#/components/schemas/Node'}, description: 'Up to 4 agents of the zone. The agents that count as `sick` come first, then the draining agents, and then the others by name.'}
    DashboardLink:
      type: object
      additionalProperties: false
      required: [path, expires_at]
      properties:
        path: {type: string, description: The path of the link. Append this path to the address of a control node.}
        expires_at: {type: string, format: date-time, description: When the link stops working.}

    ContainerList:
      type: object
      additionalProperties: false
      required: [containers, unlisted]
      properties:
        containers: {type: array, description: 'The containers, sorted by the name of their node, and then by task', items: {$ref: '#/components/schemas/Container'}}
        unlisted:
          type: array
          description: The nodes whose containers are missing from the response. If there are no such nodes, the list of containers is complete.
          items:
            type: object
            additionalProperties: false
            required: [node, node_name, detail]
            properties:
              node: {type: string, description: 'The permanent id of the node'}
              node_name: {type: string, description: 'The name of the node'}
              detail: {type: string, description: 'Why the containers of the node are missing, as human-readable text'}
    Container:
      type: object
      additionalProperties: false
      required: [id, node, node_name, task, attempt, image, pid, cpu, cpu_time, memory, memory_limit]
      description: The container of a running attempt. If the agent can't measure one of the numbers, that number is 0.
      properties:
        id: {type: string, description: 'The id of the container. It comes from Docker Engine, or from the agent if the agent started the container directly. The name of the container''s cgroup contains this id.'}
        node: {type: string, description: 'The permanent id of the node'}
        node_name: {type: string, description: 'The name of the node'}
        task: {type: string, description: 'The id of the task that runs in the container'}
        attempt: {type: integer, description: 'The number of the task''s attempt, from 1'}
        image: {type: string, description: 'The image as the task names it'}
        pid: {type: integer, description: 'The process id that the container''s init process has on the node. For a task in gVisor, this is the process id of gVisor''s sandbox process.'}
        cpu: {type: number, description: How many cores the container used during the last second}
        cpu_time: {$ref: '#/components/schemas/Duration', description: The CPU time that the container has used since the program started}
        memory: {type: integer, description: 'How many bytes of memory the container uses. As in `docker stats`, cached files that were not used lately are left out.'}
        memory_limit: {type: integer, description: The container's memory limit in bytes}
        written: {type: integer, description: 'How many bytes the task''s files take on the disk, according to the agent''s last count. The value is 0 until the agent has counted.'}
        inodes: {type: integer, description: How many files and directories the agent found in the count for `written`}
        started_at: {type: string, format: date-time, description: When the program started. The field is absent until the agent has reported the start.}
    ImageList:
      type: object
      additionalProperties: false
      required: [images]
      properties:
        images: {type: array, items: {$ref: '#/components/schemas/Image'}, description: 'The images that nodes have, or for which warm containers were requested, sorted by name'}
        more: {type: boolean, description: Whether there are more images than the response lists}
        notes: {$ref: '#/components/schemas/WishNotes'}
    WishNotes:
      type: array
      items: {type: string}
      description: 'Notes for people on why requested warm containers cannot start at the moment, and on what to do. The field is absent if there is no such problem.'
    Image:
      type: object
      additionalProperties: false
      required: [image, nodes, parked]
      properties:
        image: {type: string, description: 'The image, as a repository with a tag or digest'}
        nodes: {type: integer, description: The number of connected nodes that have the image}
        warm: {type: integer, description: 'How many warm containers are requested for the image in the whole cluster. The field is absent if none are requested.'}
        parked: {type: integer, description: How many of the requested warm containers are ready}
    WarmRequest:
      type: object
      additionalProperties: false
      required: [image, count]
      properties:
        image: {type: string, description: 'The image of the warm containers, named as in a task'}
        count: {type: integer, minimum: 0, maximum: 4096, description: 'How many warm containers the whole cluster should keep. The value 0 removes the request'}
    PushRequest:
      type: object
      additionalProperties: false
      properties:
        name: {type: string, description: 'The name of the image. The prefix `ecs.internal/` and the tag `latest` are added if they are missing.'}
        platform: {type: string, description: 'The platform of the image, such as `linux/amd64`'}
        layers: {type: array, items: {type: string}, description: 'The digests of the image''s layers, as in `rootfs.diff_ids` of the image''s configuration'}

    PushPlan:
      type: object
      additionalProperties: false
      required: [name, platforms, missing]
      properties:
        name: {type: string, description: 'The full name by which tasks will refer to the image'}
        platforms: {type: array, items: {type: string}, description: 'The platforms of the nodes and pools. That of the default pool comes first, or else the most common one'}
        missing: {type: array, items: {type: string}, description: 'The layers that have to be sent'}
        zstd: {type: boolean, description: 'Whether layers may be compressed with zstd instead of gzip, with a window of at most 2 MiB. Nodes unpack zstd faster than gzip.'}

    CommitRequest:
      type: object
      additionalProperties: false
      required: [name]
      properties:
        name: {type: string, description: 'The name of the image. The prefix `ecs.internal/` and the tag `latest` are added if they are missing.'}

    StoredImage:
      type: object
      additionalProperties: false
      required: [name, digest, owner, platform, layers, bytes, unpacked_bytes, created_at, created_by]
      properties:
        name: {type: string, description: 'The name that a task gives as its `image` to run this image'}
        digest: {type: string, description: 'The SHA-256 of the image''s configuration. A task with the image `NAME@DIGEST` runs exactly this image.'}
        owner: {type: string, description: 'The API key that the image belongs to, or `team:NAME` if it belongs to a team'}
        platform: {type: string, description: 'The platform of the image, which is `linux/amd64` or `linux/arm64`'}
        layers: {type: integer, description: 'How many layers the image has'}
        bytes: {type: integer, description: 'The compressed size of the image in bytes, including layers that it shares with other images of the same owner'}
        unpacked_bytes: {type: integer, description: 'About how many bytes of disk the image needs on a node'}
        created_at: {type: string, format: date-time, description: 'When the name was given to this image'}
        created_by: {type: string, description: 'The API key that stored the image'}
        task: {type: string, description: 'If a commit made the image, the id of the task whose files were saved'}
        damaged: {type: boolean, description: 'A part of the image was found to be missing or damaged in the object store. Pushing the image again repairs it.'}

    StoredImageList:
      type: object
      additionalProperties: false
      required: [images, unused_bytes]
      properties:
        images: {type: array, items: {$ref: '#/components/schemas/StoredImage'}, description: 'The stored images, sorted by owner and name'}
        unused_bytes: {type: integer, description: 'The size of the caller''s layers that belong to no image'}
        next_cursor: {type: string, description: 'The `cursor` with which you get the next page. The field is absent on the last page.'}

    PrunedLayers:
      type: object
      additionalProperties: false
      required: [layers, bytes]
      properties:
        layers: {type: integer, description: 'How many layers were removed'}
        bytes: {type: integer, description: 'The compressed size of the removed layers, in bytes'}

    Login:
      type: object
      additionalProperties: false
      required: [registry, owner, created_at, created_by]
      properties:
        registry: {type: string, description: 'The host of the registry, with its port if it has one'}
        owner: {type: string, description: 'The API key that the credentials belong to, or `team:NAME` if they belong to a team'}
        created_at: {type: string, format: date-time, description: 'When the credentials were stored'}
        created_by: {type: string, description: 'The API key that stored the credentials'}

    LoginList:
      type: object
      additionalProperties: false
      required: [logins]
      properties:
        logins: {type: array, items: {$ref: '#/components/schemas/Login'}, description: 'The stored credentials, sorted by registry'}

    SecretRequest:
      type: object
      additionalProperties: false
      required: [value]
      properties:
        value: {type: string, minLength: 1, description: 'The secret itself, which may have up to 64 KiB, or 16 KiB in a header'}
        hosts:
          type: array
          items: {type: string}
          minItems: 1
          maxItems: 20
          description: |
            The names of the hosts that get the secret in a header, such as `api.example.com`. No program can read a
            secret that has hosts. If the field is absent, an existing secret keeps its hosts and its header. Only the
            API key that has set them can keep them, and other keys get `forbidden`.
        header: {type: string, description: 'The header that carries the secret to its hosts, with `{}` in the place of the value, as in `Authorization: Bearer {}`'}
        basic_user: {type: string, description: 'Sends the secret as the password of this user with Basic authentication, which git and pip need. This field replaces `header`.'}

    Secret:
      type: object
      additionalProperties: false
      required: [name, owner, version, created_at, updated_at, updated_by]
      properties:
        name: {type: string, description: 'The name of the secret, as it was first written'}
        owner: {type: string, description: 'The API key that the secret belongs to, or `team:NAME` if it belongs to a team'}
        hosts: {type: array, items: {type: string}, description: 'The hosts that get the secret in a header. If the field is absent, tasks get the secret as a variable.'}
        header: {type: string, description: 'The header that carries the secret, with `{}` in the place of the value'}
        basic_user: {type: string, description: 'The user whose password the secret is, if it is sent with Basic authentication'}
        version: {type: integer, description: 'How many values the secret has had'}
        created_at: {type: string, format: date-time, description: 'When the first value was stored'}
        updated_at: {type: string, format: date-time, description: 'When the present value was stored'}
        updated_by: {type: string, description: 'The API key that stored the present value'}

    SecretList:
      type: object
      additionalProperties: false
      required: [secrets]
      properties:
        secrets: {type: array, items: {$ref: '#/components/schemas/Secret'}, description: 'The secrets, sorted by owner and name'}

    Identity:
      type: object
      additionalProperties: false
      required: [issuer, owner, subject, keys]
      properties:
        issuer: {type: string, description: 'The claim `iss` of all tokens'}
        default_issuer: {type: boolean, description: 'The issuer is the default, which is no reachable address, so verifiers need a copy of the keys.'}
        owner: {type: string, description: 'The API key without a team, or `team:NAME`'}
        subject: {type: string, description: 'The claim `sub` of the owner''s tokens'}
        google_provider: {type: string, description: 'The audience of the identity `google`, from the setting `identity_google_provider`'}
        aws_role: {type: string, description: 'The role that the identity `aws` assumes, from the setting `identity_aws_role_prefix`'}
        keys: {type: array, items: {$ref: '#/components/schemas/SigningKey'}, description: 'The published keys, beginning with the one that signs'}

    SigningKey:
      type: object
      additionalProperties: false
      required: [state, jwk]
      properties:
        state: {enum: [signing, next, retired], description: 'Whether the key signs, will sign after the rotation, or has signed'}
        until: {type: string, format: date-time, description: 'When a retired key is no longer published'}
        jwk: {$ref: '#/components/schemas/JWK', description: 'The public key'}

    SigningKeyRotation:
      type: object
      additionalProperties: false
      required: [step]
      properties:
        step: {enum: [begin, finish, revoke], description: 'The step to take'}

    JWK:
      type: object
      additionalProperties: false
      required: [kty, alg, use, kid, crv, x, y]
      properties:
        kty: {enum: [EC], description: 'The type of the key'}
        alg: {enum: [ES256], description: 'The algorithm of the signatures'}
        use: {enum: [sig], description: 'The purpose of the key'}
        kid: {type: string, description: 'The ID with which a token''s header names the key'}
        crv: {enum: [P-256], description: 'The curve'}
        x: {type: string, description: 'The first coordinate, in base64url'}
        y: {type: string, description: 'The second coordinate, in base64url'}

    JWKS:
      type: object
      additionalProperties: false
      required: [keys]
      properties:
        keys: {type: array, items: {$ref: '#/components/schemas/JWK'}, description: 'The public keys'}

    Discovery:
      type: object
      additionalProperties: false
      required: [issuer, jwks_uri, response_types_supported, subject_types_supported, id_token_signing_alg_values_supported, claims_supported]
      properties:
        issuer: {type: string, description: 'The claim `iss` of all tokens'}
        jwks_uri: {type: string, description: 'The address of the public keys'}
        response_types_supported: {type: array, items: {type: string}, description: 'Always `id_token`'}
        subject_types_supported: {type: array, items: {type: string}, description: 'Always `public`'}
        id_token_signing_alg_values_supported: {type: array, items: {type: string}, description: 'Always `ES256`'}
        claims_supported: {type: array, items: {type: string}, description: 'The claims that a token can have'}

    WarmAnswer:
      type: object
      additionalProperties: false
      required: [image, count]
      properties:
        image: {type: string, description: 'The image of the warm containers, named as in a task'}
        count: {type: integer, minimum: 0, maximum: 4096, description: 'How many warm containers are now requested. They may not be ready yet.'}
        notes: {$ref: '#/components/schemas/WishNotes'}

    Leaving:
      type: object
      additionalProperties: false
      required: [node, role, detail]
      properties:
        node: {type: string, description: 'The permanent id of the node'}
        role: {enum: [control, agent], description: 'Whether the node manages the cluster (`control`) or runs tasks (`agent`)'}
        detail: {type: string, description: 'What happens next, as human-readable text'}
    Upgrade:
      type: object
      additionalProperties: false
      required: [rules, known, reversible, next, nodes]
      properties:
        rules: {type: integer, description: The log version that the cluster uses}
        rules_version: {type: string, description: 'The version of ECS that introduced the log version in `rules`. If the field is absent, that version is release 1.0.0.'}
        known: {type: integer, description: The newest log version that every control node knows}
        reversible: {type: boolean, description: Whether the control nodes can still go back to the previous version}
        finalize_at: {type: string, format: date-time, description: 'When the leader will switch to the newer log version automatically. The field is absent if no automatic switch is planned.'}
        next: {type: string, description: 'The next step, as human-readable text'}
        nodes:
          description: 'The control nodes and agents, with their versions'
          type: array
          items:
            type: object
            additionalProperties: false
            required: [id, role, seen]
            properties:
              id: {type: string, description: 'The permanent id of the node'}
              name: {type: string, description: 'The name of the node. The field is absent if the name is not known.'}
              role: {enum: [control, agent], description: 'Whether the node manages the cluster (`control`) or runs tasks (`agent`)'}
              version: {type: string, description: 'The version of ECS that the node runs. The field is absent if the node was not seen yet.'}
              rules: {type: integer, description: The newest log version that the node knows}
              seen: {type: boolean, description: Whether the node is reachable now}
    GossipKey:
      type: object
      additionalProperties: false
      required: [version, id]
      properties:
        version: {type: integer, description: 'The version of the key ring, which is the set of gossip keys. The version is 0 if the key was never rotated.'}
        id: {type: string, description: A hash of the key that encrypts gossip}
        next: {type: string, description: 'During a rotation, the id of the new key'}
        step: {enum: [add, use, remove], description: 'The current step of the rotation. During `add`, the old key still encrypts. During `use`, the new key encrypts, and both keys decrypt. During `remove`, only the new key is in use. The field is absent if no rotation is in progress.'}
        started_at: {type: string, format: date-time, description: 'When the last rotation began. The field is absent if there was none.'}
        started_by: {type: string, description: 'The API key that started the last rotation'}
        ended_at: {type: string, format: date-time, description: 'When the last rotation ended. The field is absent while that rotation is in progress.'}
        waiting:
          type: array
          description: The nodes that have not confirmed the newest set of gossip keys
          items:
            type: object
            additionalProperties: false
            required: [id, role]
            properties:
              id: {type: string, description: 'The permanent id of the node'}
              name: {type: string, description: 'The name of the node. The field is absent if the name is not known.'}
              role: {enum: [control, agent], description: 'Whether the node manages the cluster (`control`) or runs tasks (`agent`)'}
              gone: {type: boolean, description: Whether the node is unreachable}
        skipped: {type: array, items: {type: string}, description: The ids of the unreachable nodes that the rotation has skipped. These nodes get the keys when they return.}

    Pool:
      type: object
      additionalProperties: false
      required: [name, min, max, machines, room, offer, demand]
      properties:
        name: {type: string, description: 'The name, which tasks can select with a constraint on `node.pool`'}
        machine_type: {type: string, description: 'The machine type of Compute Engine'}
        architecture: {enum: [amd64, arm64], description: 'The architecture of the machines'}
        spot: {type: boolean, description: 'Whether the machines are Spot VMs'}
        only_if_needed: {type: boolean, description: 'Whether the pool is kept for tasks that ask for it, or that no ordinary pool could run'}
        removed: {type: boolean, description: 'Whether the deployment no longer has the pool, so that its last machines are draining'}
        min: {type: integer, description: 'The minimum number of machines'}
        max: {type: integer, description: 'The maximum number of machines'}
        machines: {type: integer, description: 'How many machines exist, including those that start or leave'}
        starting: {type: array, items: {type: string}, description: 'The zone of each machine that has not joined yet'}
        vacating: {type: array, items: {type: string}, description: 'The ids of the nodes whose sandboxes have to move before their machines are deleted'}
        room: {type: integer, description: 'How many more machines the scaler would try to add now'}
        zones: {type: array, items: {type: string}, description: 'The zones of the pool'}
        full_zones: {type: array, items: {type: string}, description: 'The zones in which no machine can be created now'}
        obstacle: {enum: [maximum, stockout, quota, failed_start, error], description: 'Why the pool does not grow. It has its `maximum`, Google has no such machine (`stockout`), a `quota` of the project is used up, its last machine did not join or work (`failed_start`), or Google has returned another `error`.'}
        obstacle_text: {type: string, description: 'The obstacle as human-readable text'}
        offer:
          description: What a new machine offers to tasks
          type: object
          additionalProperties: false
          required: [capacity]
          properties:
            capacity: {$ref: '#/components/schemas/Capacity', description: 'The CPU and memory for tasks'}
            pids: {type: integer, description: 'The limit of processes and threads, as in a node'}
            labels: {type: object, additionalProperties: {type: string}, description: 'The labels of its node'}
            team: {type: string, description: 'The team for which its node is reserved'}
            attributes: {type: object, additionalProperties: {type: string}, description: 'The properties that its agent will report'}
            gpu_model: {type: string, description: 'The model of its GPUs'}
            datasets: {type: array, items: {$ref: '#/components/schemas/Dataset'}, description: 'The data sets of its node'}
            template: {type: string, description: 'The instance template from which it is made'}
            measured: {type: string, format: date-time, description: 'The hour in which such a machine last reported these values. If the field is absent, they are an estimate.'}
        demand:
          description: What the waiting tasks need of the pool
          type: object
          additionalProperties: false
          required: [machines]
          properties:
            machines: {type: integer, description: 'How many machines the scaler should add, at most `room`'}
            zones: {type: array, items: {type: string}, description: 'The zone of each of those machines that is needed in a certain zone'}
            awaited: {type: integer, description: 'How many of the machines that are starting or empty are needed'}
            lacking: {type: integer, description: 'How many more machines the tasks need that no pool can add. They count for the first pool that fits the tasks.'}
    Cluster:
      type: object
      additionalProperties: false
      required: [name, node, version, term, applied, voters, members, tasks, health, demand, gossip_key]
      properties:
        name: {type: string, description: 'The name of the cluster, which all its nodes share'}
        demand:
          description: 'The additional capacity that the cluster needs to run the waiting tasks'
          type: object
          additionalProperties: false
          required: [agents]
          properties:
            agents: {type: integer, description: 'How many more agents the cluster needs to empty its queue, if each new agent is as large as most of the present agents'}
            scaler_error: {type: string, description: 'Why a cluster on Compute Engine cannot add or remove machines now. The field is absent if there is no such problem.'}
        pools: {type: array, items: {$ref: '#/components/schemas/Pool'}, description: 'The kinds of machines of a cluster on Compute Engine, in the order in which waiting tasks try them'}
        gossip_key: {$ref: '#/components/schemas/GossipKey', description: 'Which key encrypts gossip, and the progress of its last rotation'}
        backups: {$ref: '#/components/schemas/Backups', description: 'The backups that the cluster writes into its object store, as the leader has last found them there'}
        comparison:
          type: object
          description: >-
            The result of the last check that all control nodes have the same state. The id of each control node is in
            one of the lists `equal`, `different`, `undecided` and `skipped`. The field is absent until the responding
            node has learned of such a check, and in a cluster with only one control node.
          additionalProperties: false
          required: [time, index]
          properties:
            time: {type: string, format: date-time, description: 'When the states were compared'}
            index: {type: integer, description: The index in the Raft log at which the states were compared}
            equal: {type: array, items: {type: string}, description: 'The nodes whose states agree'}
            different: {type: array, items: {type: string}, description: The nodes whose state differs from that of a majority of the voters. These nodes repair their state by themselves.}
            undecided: {type: array, items: {type: string}, description: The nodes whose states differ from each other while no state has a majority}
            skipped: {type: array, items: {type: string}, description: 'The nodes that were down or behind, ran another version than the leader, or had no other node to be compared with'}
        node: {type: string, description: The id of the responding node}
        version: {type: string, description: 'The version of ECS on the responding node'}
        leader: {type: string, description: The id of the leader. The field is absent if the responding node knows no leader.}
        term: {type: integer, description: 'The Raft term, which grows with each election'}
        applied: {type: integer, description: The index in the Raft log of the state that the response shows}
        stale: {type: boolean, description: 'True if the responding node has no leader, or has not caught up since its start. `applied`, `tasks` and `backups` may then be old.'}
        last_term: {type: integer, description: The term of the last entry in the Raft log of the responding node}
        last_index: {type: integer, description: 'The index of that entry, which the node may not have applied yet'}
        voters:
          description: 'The control nodes in Raft''s configuration, including those that are down'
          type: array
          items:
            type: object
            additionalProperties: false
            required: [id, addr, voter, leader]
            properties:
              id: {type: string, description: 'The permanent id of the node'}
              addr: {type: string, description: 'The node''s Raft address, as host:port'}
              name: {type: string, description: The name of the node. The field is absent if the node was already down when the responding node started.}
              voter: {type: boolean, description: 'Whether the node counts towards the majority. A node that is not a voter only receives the log.'}
              leader: {type: boolean, description: 'Whether the responding node regards this node as the leader'}
        members:
          description: 'The control nodes and agents that gossip reports now'
          type: array
          items:
            type: object
            additionalProperties: false
            required: [id, role, zone, version]
            properties:
              id: {type: string, description: 'The permanent id of the node'}
              name: {type: string, description: The name of the node. The field is absent for an agent that has not registered yet.}
              role: {enum: [control, agent], description: 'Whether the node manages the cluster (`control`) or runs tasks (`agent`)'}
              zone: {type: string, description: 'The zone that the node announces'}
              version: {type: string, description: 'The version of ECS that the node runs'}
              http: {type: string, description: 'For a control node, the address of its HTTP API, as host:port'}
              draining: {type: boolean, description: 'The node has announced that it accepts no new work, for example because it is stopping'}
              problem: {type: string, description: 'Why an agent can''t register yet'}
        tasks:
          description: 'The numbers of stored tasks by state. `pending` counts the tasks that wait for a node, and `backing_off` the tasks that wait for a retry. `paused` counts the paused sandboxes, which do not count as pending here. `live` counts the assigned and running tasks, and `finished` the finished tasks. `pending_bytes` and `finished_bytes` estimate how much memory the records of the pending and of the finished tasks take.'
          type: object
          additionalProperties: {type: integer, minimum: 0}
        health:
          description: 'The health of the responding node'
          type: object
          additionalProperties: false
          required: [ready]
          properties:
            ready: {type: boolean, description: 'Whether the node can accept tasks and serve requests'}
            reasons: {type: array, items: {type: string}, description: 'Why the node is not ready, as human-readable text. The field is absent if the node is ready.'}
            warnings: {type: array, items: {type: string}, description: 'What needs attention soon, on this node or another one, such as a certificate that expires within 7 days'}
            checks:
              description: 'The result of each check. The node can be ready although a check has failed.'
              type: array
              items:
                type: object
                additionalProperties: false
                required: [name, ok]
                properties:
                  name: {type: string, description: 'What was checked, such as `raft`, `disk` or `certificate`'}
                  ok: {type: boolean, description: 'The check has passed'}
                  detail: {type: string, description: 'What the check found, as human-readable text'}

    KeyRequest:
      type: object
      additionalProperties: false
      required: [role]
      properties:
        name: {type: string, maxLength: 128, description: A name for people}
        role: {$ref: '#/components/schemas/Role'}
        team: &team {type: string, maxLength: 63, pattern: '^[a-z0-9]([a-z0-9._-]*[a-z0-9])?$', description: 'The key''s team. All keys of a team see, cancel and read the same tasks. A key without a team has tasks of its own.'}
        expires_in: {type: string, description: 'How long the key is valid, such as `90d`. The cluster''s setting `max_key_life` is the default and the maximum. Without both, the key never expires.'}
        rate: &rate {type: integer, minimum: 0, maximum: 1000000, description: 'How many requests per second the key may send to each control node. If the field is absent, the default applies. 0 means no limit.'}
        concurrency: &concurrency {type: integer, minimum: 0, maximum: 1000000, description: 'How many requests the key may have in progress at each control node'}
        quota: &quota {type: integer, minimum: 0, maximum: 1000000, description: 'How many tasks may wait for a node. The same number of tasks may also wait for a retry.'}
        max_running: &max_running {type: integer, minimum: 0, maximum: 1000000, description: 'How many tasks may run at the same time. Additional tasks wait. This quota, and the quotas in the following fields, apply to all keys of a team together.'}
        max_cpu: &max_cpu {oneOf: [{type: number, minimum: 0}, {type: string}], description: 'How many cores the running tasks may reserve together (`resources.cpu`)'}
        max_gpus: &max_gpus {type: integer, minimum: 0, maximum: 1000000, description: 'How many GPUs the running tasks may have together. Unlike in the other quotas, 0 forbids GPUs. If the field is absent, there is no limit.'}
        max_memory: &max_memory {oneOf: [{type: string}, {type: integer, minimum: 0}], description: 'How much memory the running tasks may have together'}
        max_result: &max_result {oneOf: [{type: string}, {type: integer, minimum: 0}], description: 'How much a task may keep of its stdout and of its stderr (`max_output`), and of its output files (`max_outputs`)'}
        max_disk: &max_disk {oneOf: [{type: string}, {type: integer, minimum: 0}], description: 'The highest `resources.disk` that a task may have. This value is also the default of `resources.disk`.'}
        max_stored: &max_stored {oneOf: [{type: string}, {type: integer, minimum: 0}], description: 'How many bytes of output and files all tasks and batches may keep together. When this quota is reached, new tasks and batches are refused with 403, and waiting tasks do not start.'}
        max_run: &max_run {type: string, description: 'The highest `timeouts.run` that a task may have. The part of `timeouts.grace` beyond 10s counts as run time.'}
        networks: &networks {type: array, maxItems: 100, items: {enum: [none, egress, hosts]}, description: 'The network modes that a task may use. `none` is always allowed, and allowing `egress` also allows `hosts`. To allow the mode `hosts` without `egress`, you must also set the quota `hosts`.'}
        hosts: &hosts {type: array, maxItems: 1000, items: {type: string}, description: 'All the hosts that tasks and webhooks may reach, written as in `allow_hosts` but without `!`. An empty list allows no host. If this quota is set, tasks with the network `egress` are refused.'}
        registries: &registries {type: array, maxItems: 100, items: {type: string}, description: 'The registries, as HOST[:PORT][/PATH], whose images a task may run. An image name without a registry refers to the default registry.'}
        capabilities: &capabilities {type: array, maxItems: 100, items: {type: string}, description: 'The Linux capabilities that a task may add. An empty list allows none.'}
        audiences: &audiences {type: array, maxItems: 100, items: {type: string}, description: 'The audiences for which a task may get identity tokens. `google` and `aws` stand for their default audiences. An empty list allows no tokens.'}
        isolation: &key_isolation {enum: [gvisor], description: 'Every task runs in gVisor, and a task that asks for the isolation `default` is refused with 403.'}
        weight: &weight {type: integer, minimum: 0, maximum: 1000, description: 'The key''s share of the capacity while the cluster is full. A key with weight 2 gets twice as much as a key with weight 1. The default is 1.'}
    KeyChange:
      description: The fields mean the same as in a `KeyRequest`.
      type: object
      additionalProperties: false
      minProperties: 1
      properties:
        expires_in: {type: [string, 'null'], description: 'How long the key is valid from now on, even if it has expired. With `null` it never expires, which the setting `max_key_life` forbids.'}
        rate: {type: [integer, 'null'], description: 'How many requests per second the key may send to each control node. `null` restores the default, and 0 means no limit.'}
        concurrency: {type: [integer, 'null'], description: 'How many requests the key may have in progress at each control node. `null` restores the default, and 0 means no limit.'}
        quota: {type: [integer, 'null'], description: 'How many tasks may wait for a node. `null` restores the default, and 0 means no limit.'}
        max_running: {type: [integer, 'null'], description: 'How many tasks may run at the same time. `null` removes the limit.'}
        max_cpu: {type: [number, string, 'null'], description: 'How many cores the running tasks may reserve together. `null` removes the limit.'}
        max_gpus: {type: [integer, 'null'], description: 'How many GPUs the running tasks may have together. 0 forbids GPUs, and `null` removes the limit.'}
        max_memory: {type: [string, integer, 'null'], description: 'How much memory the running tasks may have together, in bytes or with a unit. `null` removes the limit.'}
        max_result: {type: [string, integer, 'null'], description: 'How much a task may keep of its stdout, of its stderr and of its output files, in bytes or with a unit. With `null`, a task may keep as much as the cluster allows.'}
        max_disk: {type: [string, integer, 'null'], description: 'The highest `resources.disk` that a task may have. This value is also the default of `resources.disk`. `null` removes the limit.'}
        max_stored: {type: [string, integer, 'null'], description: 'How many bytes of output and files all tasks and batches may keep together. `null` removes the limit.'}
        max_run: {type: [string, 'null'], description: 'The highest `timeouts.run` that a task may have, such as `10m`. `null` removes the limit.'}
        networks: {type: [array, 'null'], items: {enum: [none, egress, hosts]}, description: 'The network modes that a task may use. `none` is always allowed. `null` removes the limit.'}
        hosts: {type: [array, 'null'], maxItems: 1000, items: {type: string}, description: 'All the hosts that tasks and webhooks may reach. An empty list allows no host, and `null` removes the limit.'}
        registries: {type: [array, 'null'], items: {type: string}, description: 'The registries, as HOST[:PORT][/PATH], whose images a task may run. With `null`, the key has no limit of its own'}
        capabilities: {type: [array, 'null'], items: {type: string}, description: 'The Linux capabilities that a task may add. An empty list allows none, and `null` allows all that the cluster allows.'}
        audiences: {type: [array, 'null'], items: {type: string}, description: 'The audiences for which a task may get identity tokens. An empty list allows no tokens, and `null` allows all. Running tasks lose the forbidden tokens.'}
        isolation: {enum: [gvisor, null], description: 'With `gvisor`, every container from now on starts in gVisor, also for tasks that were accepted earlier. Running tasks continue. `null` lets each task choose.'}
        weight: {type: [integer, 'null'], description: 'The key''s share of the capacity while the cluster is full. A key with weight 2 gets twice as much as a key with weight 1. `null` restores the default of 1.'}
    Role:
      description: 'The role decides what an API key may do. A key with the role `read` sees the tasks, output, batches, schedules and usage of its team, and changes nothing. A key with `run` runs and sees its own tasks. A key with `operate` also sees and cancels all tasks, and sees and drains nodes. A key with `admin` also manages keys and the cluster. A key with `backup` can only save the cluster''s replicated state.'
      enum: [read, run, operate, admin, backup]
    Key:
      type: object
      additionalProperties: false
      required: [id, role]
      properties:
        id: {type: string, description: 'The id of the key, which is the user name in HTTP Basic authentication'}
        name: {type: string, description: 'A name for people. The field is absent if the key has no name.'}
        role: {$ref: '#/components/schemas/Role'}
        team: *team
        issuer: {type: string, description: 'Set if the key is an access rule, or belongs to a person who has logged in under one'}
        secret: {type: string, description: The key's secret. Only the response to the request that created or rotated the key has this field.}
        rate: *rate
        concurrency: *concurrency
        quota: *quota
        max_running: *max_running
        max_cpu: *max_cpu
        max_gpus: *max_gpus
        max_memory: *max_memory
        max_result: *max_result
        max_disk: *max_disk
        max_stored: *max_stored
        max_run: *max_run
        networks: *networks
        hosts: *hosts
        registries: *registries
        capabilities: *capabilities
        audiences: *audiences
        isolation: *key_isolation
        weight: *weight
        created_at: {type: string, format: date-time, description: 'When the cluster stored the key'}
        created_by: {type: string, description: 'The API key that created this key'}
        revoked_at: {type: string, format: date-time, description: 'When the key was revoked. The field is absent while the key is valid.'}
        revoked_by: {type: string, description: 'The API key that revoked this key'}
        expires_at: {type: string, format: date-time, description: 'When the key expires. The field is absent if it never does.'}
        expired: {type: boolean, description: 'The key has expired, and works again only if an admin extends it.'}
        last_used: {type: string, format: date, description: 'The last day (UTC) on which the key made a request or ran a schedule. The field is absent if no use is known.'}
        rotated_at: {type: string, format: date-time, description: When the key last got a new secret}
        rotated_by: {type: string, description: The API key that last rotated this key}
        overlap_until: {type: string, format: date-time, description: 'When the old secret ends. The field is absent if it has ended.'}
        stopped: {$ref: '#/components/schemas/KeyWork', description: 'How much of the key''s work was unfinished just before the key was revoked. Only the response to a revocation with `stop` has this field.'}
        dependents: {$ref: '#/components/schemas/KeyDependents', description: 'What depended on the key. Only the response to a revocation has this field.'}
    KeyWork:
      type: object
      additionalProperties: false
      required: [tasks, batches, webhooks]
      properties:
        tasks: {type: integer, description: 'The number of unfinished tasks, without the items of batches'}
        batches: {type: integer, description: The number of batches with unfinished items}
        webhooks: {type: integer, description: The number of webhook calls that their receivers have not accepted yet}
    CredentialRequest:
      type: object
      additionalProperties: false
      required: [token]
      properties:
        token: {type: string, description: 'An OpenID Connect ID token'}
        rule: {type: string, description: 'The access rule to use, if several match'}
    Credential:
      type: object
      additionalProperties: false
      required: [key, secret, expires_at, person, rule, team, role]
      properties:
        key: {type: string, description: 'The key, which stays the same for one person and rule'}
        secret: {type: string, description: 'Its secret'}
        expires_at: {type: string, format: date-time, description: 'When the secret ends'}
        person: {type: string, description: 'The name of the person'}
        rule: {type: string, description: 'The name of the access rule'}
        team: {type: string, description: 'The team'}
        role: {$ref: '#/components/schemas/Role'}
    AccessTerms:
      type: object
      additionalProperties: false
      required: [issuer, audience, team, role]
      properties:
        issuer: {type: string, description: 'The URL in the claim `iss`'}
        audience: {type: string, description: 'A value that the claim `aud` must have'}
        domain: {type: string, description: 'The domain of the verified address'}
        claims: {type: object, additionalProperties: {type: string}, description: 'The whole value that each claim must be, or contain if it is a list'}
        person_claim: {type: string, description: 'The claim that names the person. By default it is `email`, `repository`, `project_path` or `sub`.'}
        team: {type: string, description: 'The team that the people join'}
        role: {$ref: '#/components/schemas/Role'}
        life: {type: string, description: 'How long a credential lasts, from `1m` to `24h`. The default is `1h`.'}
    AccessRule:
      type: object
      additionalProperties: false
      required: [name, key, issuer, audience, team, role]
      properties:
        name: {type: string, description: 'The name of the rule'}
        key: {type: string, description: 'Its id among the API keys'}
        issuer: {type: string, description: 'The URL in the claim `iss`'}
        audience: {type: string, description: 'A value that the claim `aud` must have'}
        domain: {type: string, description: 'The domain of the verified address'}
        claims: {type: object, additionalProperties: {type: string}, description: 'The whole value that each claim must be, or contain if it is a list'}
        person_claim: {type: string, description: 'The claim that names the person. By default it is `email`, `repository`, `project_path` or `sub`.'}
        team: {type: string, description: 'The team that the people join'}
        role: {$ref: '#/components/schemas/Role'}
        life: {type: string, description: 'How long a credential lasts, from `1m` to `24h`. The default is `1h`.'}
        expires_at: {type: string, format: date-time, description: 'When the rule''s key expires'}
        replaced: {type: string, description: 'The key of the rule that this request has revoked'}
        withheld: {$ref: '#/components/schemas/WithheldWork', description: 'The work that this revocation has stopped'}
    Access:
      type: object
      additionalProperties: false
      required: [rules, people, blocks]
      properties:
        rules: {type: array, items: {$ref: '#/components/schemas/AccessRule'}, description: 'The rules'}
        people: {type: array, items: {$ref: '#/components/schemas/PersonWork'}, description: 'The people with unfinished work or schedules'}
        blocks: {type: array, items: {$ref: '#/components/schemas/PersonBlock'}, description: 'The blocks'}
    PersonWork:
      type: object
      additionalProperties: false
      required: [person, key, team, tasks, batches]
      properties:
        person: {type: string, description: 'The name of the person'}
        key: {type: string, description: 'The key of the person'}
        rule: {type: string, description: 'The name of the access rule'}
        team: {type: string, description: 'The team'}
        revoked: {type: boolean, description: 'The person is blocked, or the rule has ended.'}
        tasks: {type: integer, description: 'Unfinished tasks, without the items of batches'}
        batches: {type: integer, description: 'Unfinished batches'}
        schedules: {type: array, items: {type: string}, description: 'The names of the schedules'}
    BlockRequest:
      type: object
      additionalProperties: false
      required: [person]
      properties:
        person: {type: string, description: 'The name of the person'}
        stop: {type: boolean, description: 'Also cancel their tasks and batches, and drop their webhooks.'}
    PersonBlock:
      type: object
      additionalProperties: false
      required: [person, blocked_at, blocked_by]
      properties:
        person: {type: string, description: 'The name of the person'}
        blocked_at: {type: string, format: date-time, description: 'When the person was blocked'}
        blocked_by: {type: string, description: 'The key that did it'}
        withheld: {$ref: '#/components/schemas/WithheldWork', description: 'The work that the block has stopped. Only the response to a block without `stop` has this field.'}
    KeyRotation:
      type: object
      additionalProperties: false
      properties:
        overlap: {type: string, description: 'How long the old secret stays valid, such as `1h`, and at most `30d`. By default it ends at once.'}
    KeyDependents:
      type: object
      additionalProperties: false
      required: [work]
      properties:
        work: {$ref: '#/components/schemas/KeyWork', description: The unfinished work that the key has submitted}
        schedules: {type: array, items: {type: string}, description: The names of the schedules that run with the key}
        withheld: {$ref: '#/components/schemas/WithheldWork', description: 'The part of the work that a revocation stops even without `stop`'}
        keys:
          type: array
          description: 'The keys that this key has created or was the last to rotate, directly or through other keys. Revoked keys are left out.'
          items:
            type: object
            additionalProperties: false
            required: [id, role]
            properties:
              id: {type: string, description: The id of the key}
              name: {type: string, description: A name for people}
              role: {$ref: '#/components/schemas/Role'}
              team: *team
        secrets: {type: array, items: {type: string}, description: 'The names of the secrets that the key''s tasks could read, or that the key has stored'}
        logins: {type: array, items: {type: string}, description: The registries for which the key has stored credentials}
        join_tokens: {type: integer, description: How many open join tokens end with the key}
        unreachable:
          type: object
          description: 'What no other valid key can use. A new key of the same team could use it. For a key without a team, the loss is permanent.'
          additionalProperties: false
          properties:
            secrets: {type: array, items: {type: string}, description: The names of secrets}
            images: {type: array, items: {type: string}, description: The names of stored images}
            sandboxes: {type: array, items: {type: string}, description: The ids of paused and running sandboxes}
            schedules: {type: array, items: {type: string}, description: The names of schedules}
    WithheldWork:
      type: object
      additionalProperties: false
      description: >-
        Unfinished work that uses stored secrets, identity tokens or stored registry credentials. The work of a revoked
        key gets none of these any more. Its running attempts lose their tokens and added headers, and no other attempt
        starts.
      properties:
        batches: {type: array, items: {type: string}, description: 'The ids of batches. A team-mate continues each with `POST /v2/batches/{id}/retry`.'}
        sandboxes: {type: array, items: {type: string}, description: 'The ids of sandboxes. They keep their files, but cannot be resumed. A team-mate continues each with `POST /v2/tasks/{id}/fork`.'}
        tasks: {type: array, items: {type: string}, description: 'The ids of other tasks. A team-mate has to submit them again.'}
        prewarms: {type: array, items: {type: string}, description: 'The images of prewarm requests. A team-mate has to repeat the requests.'}
    RemovedTask:
      type: object
      additionalProperties: false
      required: [id, freed_bytes]
      properties:
        id: {type: string, description: The id of the task}
        freed_bytes: {type: integer, description: How many bytes the deletion has freed in the owner's quota on stored bytes}
        left_on_agent: {type: boolean, description: 'The task''s agent could not be asked to delete the output. Nobody can read that output any more, and it is deleted when the task''s retention would have ended.'}
    ClusterSettings:
      type: object
      additionalProperties: false
      required: [node, settings]
      properties:
        node: {type: string, description: The name of the responding control node}
        settings: {type: array, items: {$ref: '#/components/schemas/ClusterSetting'}, description: 'The settings, sorted by name'}
        problems: {type: array, items: {type: string}, description: 'Which control nodes differ or cannot apply a value, as human-readable text'}
    ClusterSetting:
      type: object
      additionalProperties: false
      required: [name, value, source, settable]
      properties:
        name: {type: string, description: 'The name of the setting, as in the configuration file of a control node'}
        value: {type: string, description: The value on the responding node. The items of a list are separated by commas.}
        source: {type: string, enum: [cluster, node, default], description: 'Where the value comes from. `cluster` means that an admin has set the value for the whole cluster. `node` means that the value comes from the node''s file, variables or flags. `default` means that nobody has set a value.'}
        settable: {type: boolean, description: Whether the setting can be changed while the cluster runs}
        set_by: {type: string, description: The API key that set the value}
        set_at: {type: string, format: date-time, description: When the value was set}
        nodes:
          type: array
          description: 'The value on each control node. The field is present only if the values differ.'
          items:
            type: object
            additionalProperties: false
            required: [node, value]
            properties:
              node: {type: string, description: The name of the control node}
              value: {type: string, description: The value on that control node}
    UsageReport:
      type: object
      additionalProperties: false
      required: [from, to, owners]
      properties:
        from: {type: string, format: date, description: The first day of the report}
        to: {type: string, format: date, description: 'The last day of the report, which is today'}
        owners: {type: array, items: {$ref: '#/components/schemas/OwnerUsage'}, description: 'The usage of each owner, sorted by owner'}
    OwnerUsage:
      type: object
      additionalProperties: false
      required: [owner, stored_bytes, total]
      properties:
        owner: {type: string, description: 'The owner, which is `team:NAME` or the id of an API key'}
        name: {type: string, description: 'If the owner is an API key, the name of that key'}
        stored_bytes: {type: integer, description: How many bytes of output and files the owner's tasks and batches keep now}
        default_pause_bytes: {type: integer, description: 'How many bytes the sandboxes keep that were paused by default. They are no part of `stored_bytes`.'}
        max_stored: {$ref: '#/components/schemas/Size', description: The owner's quota on stored bytes}
        total: {$ref: '#/components/schemas/UsageFigures', description: The sum over all days of the report}
        days: {type: array, items: {$ref: '#/components/schemas/UsageFigures'}, description: 'The usage on each day, oldest first. Days on which the owner used nothing are left out.'}
    UsageFigures:
      type: object
      additionalProperties: false
      required: [tasks, attempts, reserved_cpu_seconds, used_cpu_seconds, reserved_memory_gib_seconds, used_memory_gib_seconds, deleted_early]
      properties:
        day: {type: string, format: date, description: The day of these figures. The field is absent in a total.}
        tasks: {type: integer, description: How many tasks have finished}
        attempts: {type: integer, description: How many attempts have ended}
        reserved_cpu_seconds: {type: number, description: 'The cores that each attempt reserved, multiplied by the seconds from the attempt''s placement to its end'}
        used_cpu_seconds: {type: number, description: 'The CPU time that the programs have used, in seconds'}
        reserved_memory_gib_seconds: {type: number, description: 'The memory that each attempt reserved, in GiB, multiplied by the seconds from the attempt''s placement to its end'}
        used_memory_gib_seconds: {type: number, description: 'The peak memory of each attempt, in GiB, multiplied by the seconds from the attempt''s placement to its end'}
        gpu_seconds: {type: number, description: 'The GPUs of each attempt, multiplied by the seconds from the attempt''s placement to its end. The field is absent for 0.'}
        deleted_early: {type: integer, description: 'How many finished tasks were deleted before their retention ended, to free space. Their callers had got the results, or they were sandboxes or older runs of schedules.'}
    TokenRequest:
      type: object
      additionalProperties: false
      required: [role]
      properties:
        role: {$ref: '#/components/schemas/NodeRole', description: 'The kind of node that may join with the token'}
        ttl: {allOf: [{$ref: '#/components/schemas/Duration'}], description: 'How long the token is valid. The default is 15m, and the maximum is a year.'}
        uses: {type: integer, minimum: 1, maximum: 1000, description: How many nodes may use the token. The default is 1.}
    NodeRole: {enum: [control, agent]}
    IssuedToken:
      type: object
      additionalProperties: false
      required: [token, role, expires_at]
      properties:
        token: {type: string, description: 'The secret text with which a node joins. It is only in this response.'}
        role: {$ref: '#/components/schemas/NodeRole', description: 'The kind of node that may join with the token'}
        expires_at: {type: string, format: date-time, description: 'After this time, no node can join with the token'}
        uses: {type: integer, description: 'How many nodes may use the token. If the field is absent, one node may use it.'}
    Token:
      type: object
      additionalProperties: false
      required: [id, role, state, created_at, expires_at]
      properties:
        id: {type: string, description: 'The id of the token, which is the SHA-256 of the token''s secret in hexadecimal'}
        role: {$ref: '#/components/schemas/NodeRole', description: 'The kind of node that may join with the token'}
        state: {enum: [open, used, expired, withdrawn, void], description: 'The token''s state. Only an `open` token can be used. A token is `void` if the API key that created it is no longer allowed to create tokens.'}
        created_at: {type: string, format: date-time, description: 'When the token was issued'}
        created_by: {type: string, description: The API key that created the token}
        expires_at: {type: string, format: date-time, description: 'After this time, no node can join with the token'}
        spent_at: {type: string, format: date-time, description: When the token was used or withdrawn}
        node: {type: string, description: The id of the node that used the token}
        uses: {type: integer, description: 'How many nodes may use the token. If the field is absent, one node may use it.'}
        nodes: {type: array, items: {type: string}, description: 'If the token is for several nodes, the ids of the nodes that have used it'}
    TokenList:
      type: object
      additionalProperties: false
      required: [tokens]
      properties:
        tokens: {type: array, items: {$ref: '#/components/schemas/Token'}, description: 'The join tokens without their secrets, including recent ones that are no longer valid'}
    Admission:
      type: object
      additionalProperties: false
      required: [role, request]
      description: 'The request must have either `token` or `identity`, but not both.'
      properties:
        token: {type: string, description: 'A join token from `POST /v2/join/tokens`'}
        identity:
          type: string
          description: |
            The signed identity of a Google Compute Engine instance, from its metadata server with `format=full`. The
            control node accepts an identity only if its settings admit such instances. The identity's audience must be
            `ecs/CLUSTER/ROLE/HASH`, where HASH is the SHA-256 of the request's public key (SubjectPublicKeyInfo, DER)
            in hexadecimal.
        role: {$ref: '#/components/schemas/NodeRole', description: 'Whether the node joins as a control node or as an agent. The token or identity must be for this role.'}
        request: {type: string, description: 'A certificate signing request in the PEM format. Only its public key is used, which must be ECDSA P-256 or P-384, or Ed25519.'}
        authority_key: {type: boolean, description: 'Asks for the CA''s private key too, so that the new node can admit other nodes. Only a control node may set this field.'}
    Admitted:
      type: object
      additionalProperties: false
      required: [cluster, node, certificate, authority, gossip_key, join]
      properties:
        cluster: {type: string, description: 'The name of the cluster that admitted the node'}
        node: {type: string, description: The permanent id of the new node}
        certificate: {type: string, description: The new node's certificate in the PEM format}
        authority: {type: string, description: 'The cluster''s CA certificate in the PEM format. The certificate must match the hash in the join token.'}
        gossip_key: {type: string, description: 'The key that encrypts gossip, in base64'}
        seal_key: {type: string, description: 'The key that encrypts secrets in the Raft log, in base64. Only control nodes get this key.'}
        join: {type: array, items: {type: string}, description: The gossip addresses of control nodes}
        authority_key: {type: string, description: 'The CA''s private key in the PEM format, if the request asked for it. Whoever has this key controls the whole cluster.'}
        settings: {type: object, additionalProperties: {type: string}, description: 'The settings of `ecs-control` that should be the same on all control nodes, by name. Only control nodes get this field.'}
    RevocationRequest:
      type: object
      additionalProperties: false
      description: 'The request must have either `node` or `serial`, but not both.'
      properties:
        node: {type: string, maxLength: 128, description: 'The id or name of the node whose certificates are revoked. If the cluster does not know the node, you must set `force`.'}
        serial: {type: string, pattern: '^[0-9A-Fa-f:]+$', description: 'The serial number of the certificate to revoke, in hexadecimal. Colons, upper case and leading zeros, as other tools print them, are accepted and removed.'}
        force: {type: boolean, description: Accepts the id of a node that the cluster does not know}
    Revocation:
      type: object
      additionalProperties: false
      properties:
        node: {type: string, description: 'The id of the node whose certificates are all revoked. The field is absent if `serial` is set.'}
        serial: {type: string, description: 'The serial number of one revoked certificate, in hexadecimal. The field is absent if `node` is set.'}
        revoked_at: {type: string, format: date-time, description: 'When the cluster stored the revocation'}
        revoked_by: {type: string, description: 'The API key that requested the revocation'}
    RevocationList:
      type: object
      additionalProperties: false
      required: [revocations]
      properties:
        revocations: {type: array, items: {$ref: '#/components/schemas/Revocation'}, description: 'All revoked nodes and single certificates'}
    KeyList:
      type: object
      additionalProperties: false
      required: [keys]
      properties:
        keys: {type: array, items: {$ref: '#/components/schemas/Key'}, description: 'The stored API keys, including revoked keys, sorted by id and without their secrets'}
    Problem:
      type: object
      required: [type, title, status, code, cid]
      properties:
        type: {type: string, description: 'The link to the explanation of the code'}
        title: {type: string, description: 'The kind of error, as human-readable text'}
        status: {type: integer, description: 'The HTTP status'}
        detail: {type: string, description: 'What is wrong with this request, as human-readable text'}
        code:
          description: 'The error code, which is one of the codes that `/docs` lists. In API v1, the code can also be the outcome of the task.'
          type: string
        cid: {type: string, description: 'The correlation id, with which `GET /v2/logs` finds the log lines'}
        errors:
          description: Every mistake in the request
          type: array
          items:
            type: object
            required: [pointer, detail]
            properties:
              pointer: {type: string, description: The JSON pointer (RFC 6901) to the wrong value in the body}
              parameter: {type: string, description: The name of the wrong header or query parameter}
              detail: {type: string, description: 'What is wrong with this value, as human-readable text'}
        limit: {enum: [key_rate, key_concurrency, key_quota, address_rate, address_concurrency, docs_rate, docs_concurrency, logs_concurrency, port_rate, port_concurrency, guesses], description: The limit that was reached}
        task: {type: string, description: The task that the error is about}
        batch: {type: string, description: The batch that the error is about}
        renew: {type: boolean, description: 'The credential of a login has expired during the request. With a newer one, continue as after a broken connection.'}
        lost:
          description: The output that is no longer available
          type: object
          required: [stream, bytes, kept, sha256]
          properties:
            stream: {enum: [stdout, stderr, outputs], description: 'What was lost. `outputs` stands for the tar archive of result files.'}
            bytes: {type: integer, description: 'How many bytes the program wrote, or the size of the tar archive'}
            kept: {type: integer, description: 'How many of the bytes the cluster had kept before they were lost'}
            sha256: {type: string, description: 'The SHA-256 of the kept bytes, in hexadecimal'}

    TaskRequestV11:
      type: object
      additionalProperties: false
      required: [docker_image, cmd]
      properties:
        docker_image: {type: string, examples: ['busybox:1'], description: 'The image, as a repository with a tag or digest'}
        cmd: {type: array, minItems: 1, items: {type: string}, description: 'The command and its arguments, which replace the image''s CMD'}
        creds: {$ref: '#/components/schemas/RegistryAuth', description: 'The caller''s credentials for the registry, for a private image'}
    TaskRequestV10:
      type: object
      additionalProperties: false
      required: [docker_image, tag, cmd]
      properties:
        docker_image: {type: string, examples: [xubuntu], description: 'The repository of the image, without a tag'}
        tag: {type: string, examples: [latest], description: 'The tag of the image, not a digest'}
        cmd: {type: array, minItems: 1, items: {type: string}, description: 'The command and its arguments, which replace the image''s CMD'}
        creds: {$ref: '#/components/schemas/RegistryAuth', description: 'The caller''s credentials for the registry, for a private image'}
    TaskResultV1:
      type: object
      additionalProperties: false
      required: [exitCode, stdout, stderr]
      properties:
        exitCode: {type: integer, description: 'The program''s exit code. The code is 137 with the outcome `oom_killed`.'}
        stdout: {type: string, contentEncoding: base64, description: 'The standard output in base64. The header `X-ECS-Truncated` says whether the output was truncated.'}
        stderr: {type: string, contentEncoding: base64, description: 'The standard error in base64. The header `X-ECS-Truncated` says whether the output was truncated.'}
    LinksV1:
      type: object
      required: [self]
      properties:
        self: {type: object, required: [href], properties: {href: {type: string, description: 'The absolute URL of the request without its query, as in the header `Location`'}}, description: 'The link to the route that responded'}
    NoopV1:
      type: object
      additionalProperties: false
      required: [links]
      properties:
        links: {$ref: '#/components/schemas/LinksV1', description: 'An object with the link to this route'}
    VersionV1:
      type: object
      additionalProperties: false
      required: [version, links]
      properties:
        version: {type: string, description: 'The version of ECS on the responding node'}
        links: {$ref: '#/components/schemas/LinksV1', description: 'An object with the link to this route'}
    HealthV1:
      type: object
      additionalProperties: false
      required: [status, details, links]
      properties:
        status: {enum: [green, red], description: 'The status is `red` if the responding node is not ready, or if no agent accepts tasks'}
        details:
          description: 'The `status` and `details` of each part of the service, by the name of the part. The object is empty unless the parameter `quick` is `false`.'
          type: object
          additionalProperties:
            type: object
            required: [status]
            properties:
              status: {enum: [green, red], description: 'The health of this part. A part may be `red` while the overall status is `green`.'}
              details: {type: object, additionalProperties: {type: string}, description: 'What the check found. Operators see more than other keys.'}
        links: {$ref: '#/components/schemas/LinksV1', description: 'An object with the link to this route'}

# From docs/bench.json, by `make bench`.
x-latency-on: '2 cores (AMD EPYC), 23 GiB, Linux 7.3.0-fc-v793, go1.26.8, load 0.6 before the run; Docker 20.10.24+dfsg1, cgroup v1; 2026-12-26'
x-latency:
  'DELETE /v2/keys/{id}': {p50_ms: 2.9, p99_ms: 4.5}
  'GET /docs': {p50_ms: 0.8, p99_ms: 42.9}
  'GET /metrics': {p50_ms: 9.2, p99_ms: 10.6}
  'GET /openapi.yaml': {p50_ms: 0.9, p99_ms: 1.1}
  'GET /v1.0/_health': {p50_ms: 0.4, p99_ms: 0.7}
  'GET /v1.0/_noop': {p50_ms: 0.3, p99_ms: 0.4}
  'GET /v1.0/_version': {p50_ms: 0.3, p99_ms: 0.4}
  'GET /v1.1/_health': {p50_ms: 0.5, p99_ms: 0.8}
  'GET /v1.1/_noop': {p50_ms: 0.3, p99_ms: 0.4}
  'GET /v1.1/_version': {p50_ms: 0.3, p99_ms: 0.4}
  'GET /v2/cluster': {p50_ms: 1.4, p99_ms: 2.6}
  'GET /v2/cluster/upgrade': {p50_ms: 0.6, p99_ms: 0.7}
  'GET /v2/images': {p50_ms: 1.1, p99_ms: 3.3}
  'GET /v2/join/tokens': {p50_ms: 1.7, p99_ms: 1.8}
  'GET /v2/keys': {p50_ms: 1.8, p99_ms: 2.0}
  'GET /v2/logs': {p50_ms: 13.8, p99_ms: 17.1}
  'GET /v2/nodes': {p50_ms: 1.6, p99_ms: 1.8}
  'GET /v2/nodes/{id}': {p50_ms: 0.9, p99_ms: 1.2}
  'GET /v2/revocations': {p50_ms: 0.9, p99_ms: 1.2}
  'GET /v2/tasks': {p50_ms: 1.1, p99_ms: 5.7}
  'GET /v2/tasks/{id}': {p50_ms: 1.9, p99_ms: 213.0}
  'GET /v2/tasks/{id}/attach': {p50_ms: 191.4, p99_ms: 206.5}
  'GET /v2/tasks/{id}/events': {p50_ms: 190.4, p99_ms: 202.6}
  'GET /v2/tasks/{id}/output': {p50_ms: 0.5, p99_ms: 0.9}
  'GET /v2/tasks/{id}/outputs': {p50_ms: 4.9, p99_ms: 6.9}
  'PATCH /v2/keys/{id}': {p50_ms: 3.6, p99_ms: 4.0}
  'POST /v1.0/tasks': {p50_ms: 516.4, p99_ms: 528.4}
  'POST /v1.0/tasks/': {p50_ms: 535.0, p99_ms: 567.1}
  'POST /v1.1/tasks': {p50_ms: 509.0, p99_ms: 524.7}
  'POST /v1.1/tasks/': {p50_ms: 512.9, p99_ms: 540.1}
  'POST /v2/cluster/snapshot': {p50_ms: 9.4, p99_ms: 14.8}
  'POST /v2/images/warm': {p50_ms: 3.9, p99_ms: 4.8}
  'POST /v2/join/tokens': {p50_ms: 2.6, p99_ms: 3.7}
  'POST /v2/keys': {p50_ms: 3.7, p99_ms: 4.4}
  'POST /v2/nodes/{id}/drain': {p50_ms: 5.2, p99_ms: 7.0}
  'POST /v2/nodes/{id}/undrain': {p50_ms: 3.3, p99_ms: 5.9}
  'POST /v2/tasks': {p50_ms: 4.8, p99_ms: 306.7}
  'POST /v2/tasks/{id}/cancel': {p50_ms: 34.5, p99_ms: 40.8}
  'PUT /v2/tasks/{id}/files': {p50_ms: 4.0, p99_ms: 5.5}
