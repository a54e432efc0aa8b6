openapi: 3.1.0
info:
  title: ECS, the Ephemeral Container Service
  version: "2"
  license: {name: Apache-2.0, identifier: Apache-2.0}
  description: |
    One call runs one short-lived command in a fresh container somewhere in a
    cluster and answers with its exit code, stdout and stderr. Every control
    node serves every route.

    Errors are `application/problem+json` (RFC 9457); programs decide on `code`.
    Every answer carries `X-Correlation-ID`: the caller's own when it sent one
    of at most 64 letters, digits, `.`, `_` and `-`, else a new one.
    `traceparent` (W3C trace context) is taken as well; a node that exports
    traces answers with its own span in `traceresponse`.

    Bodies are read strictly: unknown, repeated or differently written members,
    anything behind the document, invalid UTF-8 and more than 32 levels are
    errors, and every fault is listed, not only the first.
security: [{basic: []}]
tags:
  - {name: tasks, description: Run and watch tasks}
  - {name: cluster, description: Nodes and control nodes}
  - {name: v1, description: The contract of the first ECS, for its clients}
  - {name: service, description: About the service itself}

paths:
  /v2/tasks:
    post:
      tags: [tasks]
      operationId: submitTask
      summary: Submit a task
      description: |
        Answers 202 with the task once it is committed: from then on it will
        reach exactly one outcome. With `wait` it answers 200 with the finished
        task and its output, or 202 with its present state when the time is up.
        A caller that goes away cancels nothing.
      parameters:
        - $ref: '#/components/parameters/wait'
        - $ref: '#/components/parameters/maxInline'
        - $ref: '#/components/parameters/idempotencyKey'
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        description: At most 256 KiB, not compressed.
        content:
          application/json:
            schema: {$ref: '#/components/schemas/TaskRequest'}
            examples:
              hello:
                value: {image: 'ecs-demo/busybox:1', command: [echo, hello]}
              bounded:
                summary: A program that reads its input, with limits of its own and a file that is kept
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
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '409': {$ref: '#/components/responses/Problem'}
        '408': {$ref: '#/components/responses/Problem'}
        '413': {$ref: '#/components/responses/Problem'}
        '415': {$ref: '#/components/responses/Problem'}
        '422': {$ref: '#/components/responses/Problem'}
        '501': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}
    get:
      tags: [tasks]
      operationId: listTasks
      summary: List the caller's own tasks, newest first; for an operator those of others too
      description: One page looks at no more than 2,000 records, so a page may be short or empty and still have a next one.
      parameters:
        - name: state
          in: query
          description: One or more states, repeated or separated by commas.
          schema: {type: array, items: {$ref: '#/components/schemas/State'}}
        - name: label
          in: query
          description: '`key=value`, or `key` for any value. Repeated: all must match.'
          schema: {type: array, items: {type: string}}
        - name: owner
          in: query
          description: 'A key, or `*` for all; other keys than the caller''s take the role `operate`.'
          schema: {type: string}
        - name: limit
          in: query
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
        - name: cursor
          in: query
          description: '`next_cursor` of the page before.'
          schema: {type: string}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: One page. The tasks carry no output.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/TaskList'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/tasks/{id}:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [tasks]
      operationId: getTask
      summary: Get a task, optionally once it has finished
      description: |
        Without `wait` and `max_inline` the answer holds what the record itself
        keeps of the output, the first 8 KiB of each stream.

        The answer is of some moment since the request: it shows what any earlier request, through any node, has
        done. While there is no leader only finished tasks can be read; others answer 503.
      parameters:
        - $ref: '#/components/parameters/wait'
        - $ref: '#/components/parameters/maxInline'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {$ref: '#/components/responses/FinishedTask'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/cancel:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    post:
      tags: [tasks]
      operationId: cancelTask
      summary: Stop a task
      description: Cancelling a finished task changes nothing and answers 200 with it.
      parameters:
        - $ref: '#/components/parameters/wait'
        - $ref: '#/components/parameters/maxInline'
        - $ref: '#/components/parameters/cid'
      responses:
        '200': {$ref: '#/components/responses/FinishedTask'}
        '202': {$ref: '#/components/responses/AcceptedTask'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/output:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [tasks]
      operationId: getOutput
      summary: Read one stream, byte by byte as the program wrote it
      description: |
        Of a finished task: the kept bytes, whole or in one range. Of another:
        what there is now, or with `follow` everything as it appears until the
        task has finished; size, hash and truncation then come as trailers, and
        an answer that ends without them is not whole.
      parameters:
        - name: stream
          in: query
          schema: {enum: [stdout, stderr], default: stdout}
        - name: follow
          in: query
          schema: {enum: ['true', 'false'], default: 'false'}
        - name: Range
          in: header
          description: One range of bytes; taken for finished tasks only.
          schema: {type: string, examples: ['bytes=8192-']}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The bytes
          headers: &streamHeaders
            X-ECS-Bytes: {description: Bytes the program wrote, schema: {type: integer}}
            X-ECS-Kept: {description: Bytes kept of them, schema: {type: integer}}
            X-ECS-SHA256: {description: Hash of the kept bytes in hex, schema: {type: string}}
            X-ECS-Truncated: {description: 'Set when less is kept than was written: `stdout=<bytes written>`', schema: {type: string}}
          content: {application/octet-stream: {}}
        '206':
          description: The range
          headers: *streamHeaders
          content: {application/octet-stream: {}}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/Problem'}
        '410': {$ref: '#/components/responses/Problem'}
        '416': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/outputs:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [tasks]
      operationId: getOutputs
      summary: Fetch the files that a finished task left, as one tar
      description: |
        Whole or in one range. Names are the paths of `outputs` without the
        leading slash. Entries are files, directories, symbolic and hard links,
        with the mode and the numeric owner they had in the container; devices
        and pipes are left out. What is in it is the program's doing: extract it
        with something that follows no link out of its directory, as `ecsctl
        tasks cp` does.

        409 `not_finished` until the task has finished; 404 `no_outputs` when it
        asked for none or its program never ran; 410 `output_lost` when the
        files could not be kept, or are gone with their node.
      parameters:
        - name: Range
          in: header
          description: One range of bytes.
          schema: {type: string, examples: ['bytes=8192-']}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: The tar
          headers: &tarHeaders
            X-ECS-Bytes: {description: Size of the tar, schema: {type: integer}}
            X-ECS-Kept: {description: The same, schema: {type: integer}}
            X-ECS-SHA256: {description: Hash of the tar in hex, schema: {type: string}}
            X-ECS-Truncated: {description: 'Set when there was more than is kept: `outputs=<bytes kept>`', schema: {type: string}}
          content: {application/x-tar: {}}
        '206':
          description: The range
          headers: *tarHeaders
          content: {application/x-tar: {}}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/Problem'}
        '409': {$ref: '#/components/responses/Problem'}
        '410': {$ref: '#/components/responses/Problem'}
        '416': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/events:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [tasks]
      operationId: watchTask
      summary: Watch a task as server-sent events
      description: |
        `state` events carry a Task without output, `output` events an
        OutputEvent. Pieces of one stream come in order; those of a higher
        attempt begin again at offset 0. The last event is the state of the
        finished task. A comment comes every 15 s. `Last-Event-ID` goes on
        behind that event; when nothing will follow the answer is 204.
      parameters:
        - name: Last-Event-ID
          in: header
          schema: {type: string}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: Events
          content:
            text/event-stream:
              schema: {type: string}
        '204': {description: The finished state was seen already}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/tasks/{id}/attach:
    parameters: [{$ref: '#/components/parameters/taskID'}]
    get:
      tags: [tasks]
      operationId: attachTask
      summary: Attach to a task, as a WebSocket
      description: |
        Live output, and the way in to a program with `open_stdin` or `tty`. Any
        control node will do; the subprotocol is `attach.v2.ecs`. A task that
        waits is waited for; of a finished one comes the output, then `exit`.

        Every message is binary, and its first byte is the channel:

        | channel | from | carries |
        |---|---|---|
        | 0 | caller | bytes for standard input, at most 32 KiB |
        | 1, 2 | service | bytes of stdout, stderr |
        | 3 | both | one JSON object, below |

        The caller sends one of `{"resize":{"rows":24,"cols":80}}`,
        `{"signal":"INT"}` and `{"close_stdin":true}`. The service sends an
        AttachMessage with one of `state` (of an unfinished task, and why it
        waits), `attempt` (whose output follows; a higher one begins again at
        offset 0), `stdin`, `error` and `exit` (the finished task without its
        output, behind all output; the last message).

        `stdin.taken` says how many bytes of this writer's the program's
        standard input took; at most 256 KiB may be sent beyond it. Resizes and
        signals pass by input that the program does not read. With
        `stdin.closed` what is sent is thrown away.

        The service pings every 20 s and leaves a caller that does not answer.
        It closes with 1000 after `exit`, 1008 after a fault of the caller's,
        1012 when this node stops and 1013 when it can't go on now: then, as
        after any broken connection, come back to another node with the same
        `writer` and say in the query how far everything came. No byte is lost
        or doubled then, in either direction: input below `stdin` is not to be
        sent again, what lies above it is.
      parameters:
        - {name: attempt, in: query, description: 'The attempt that the offsets are of; default the present one.', schema: {type: integer, minimum: 0}}
        - {name: stdout, in: query, description: Bytes of it that the caller has, schema: {type: integer, minimum: 0, default: 0}}
        - {name: stderr, in: query, description: Bytes of it that the caller has, schema: {type: integer, minimum: 0, default: 0}}
        - {name: stdin, in: query, description: 'The offset, of all that this writer sends, of the first byte it sends now.', schema: {type: integer, minimum: 0, default: 0}}
        - {name: writer, in: query, description: 'Names the writer; default a new one.', schema: {type: string, maxLength: 64, pattern: '^[A-Za-z0-9._-]+$'}}
        - $ref: '#/components/parameters/cid'
      responses:
        '101':
          description: Attached
          content:
            application/json:
              schema: {$ref: '#/components/schemas/AttachMessage'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '429': {$ref: '#/components/responses/Limited'}
        '403': {description: The Origin of a web page that is not this service's}
        '404': {$ref: '#/components/responses/Problem'}
        '426': {description: The handshake is not that of a WebSocket}
        '503': {$ref: '#/components/responses/Later'}

  /v2/nodes:
    get:
      tags: [cluster]
      operationId: listNodes
      summary: List the nodes that run tasks
      parameters: [{$ref: '#/components/parameters/cid'}]
      responses:
        '200':
          description: Every node the cluster knows, by id
          content:
            application/json:
              schema: {$ref: '#/components/schemas/NodeList'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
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
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/nodes/{id}/drain:
    parameters: [{$ref: '#/components/parameters/nodeID'}]
    post:
      tags: [cluster]
      operationId: drainNode
      summary: Give a node no new tasks
      description: What it runs goes on. The wish outlives restarts of the node.
      responses: &nodeChanged
        '200': {$ref: '#/components/responses/Node'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/nodes/{id}/undrain:
    parameters: [{$ref: '#/components/parameters/nodeID'}]
    post:
      tags: [cluster]
      operationId: undrainNode
      summary: Give a node tasks again
      responses: *nodeChanged

  /v2/images:
    get:
      tags: [cluster]
      operationId: listImages
      summary: List the images that nodes hold
      description: |
        By name, at most 1,000 and all that containers are wished for of, as
        agents said some seconds ago.
      parameters:
        - $ref: '#/components/parameters/cid'
        - {name: node, in: query, description: 'Only what this node has, by id or name', schema: {type: string}}
      responses:
        '200':
          description: The images
          content:
            application/json:
              schema: {$ref: '#/components/schemas/ImageList'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/images/warm:
    post:
      tags: [cluster]
      operationId: warmImage
      summary: Wish for containers that are started ahead of tasks
      description: |
        So many over the whole cluster, for tasks that ask for the image and
        nothing else that a container is fixed to (resources, network,
        capabilities), in the place of what was wished for the image before; 0
        takes the wish back. Nodes pull the image where it is missing, without
        credentials. It is shared out evenly among the nodes that take tasks, and
        each keeps within its own `--warm-count` and `--warm-memory`. At most 64
        images. A wish that can't come true as things are is taken all the same, for
        nodes and images come and go: `notes` say so.
      parameters: [{$ref: '#/components/parameters/cid'}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/WarmRequest'}
      responses:
        '200':
          description: The wish is on the disks of a majority
          content:
            application/json:
              schema: {$ref: '#/components/schemas/WarmAnswer'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '408': {$ref: '#/components/responses/Problem'}
        '413': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/nodes/{id}/leave:
    parameters: [{$ref: '#/components/parameters/nodeID'}]
    post:
      tags: [cluster]
      operationId: leaveNode
      summary: Have a node leave the cluster in good order
      description: |
        An agent or a control node, by id or name. The answer says what happens
        now; it is over when the node is no member any more (GET /v2/cluster).
        409 `membership_refused` when that would cost the control nodes their
        majority, or when the node can't be asked: `force` then takes it out.
      parameters:
        - name: force
          in: query
          schema: {type: boolean, default: false}
      responses:
        '200':
          description: What happens now
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Leaving'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '404': {$ref: '#/components/responses/Problem'}
        '409': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}

  /v2/cluster:
    get:
      tags: [cluster]
      operationId: getCluster
      summary: The cluster as the answering node sees it
      parameters: [{$ref: '#/components/parameters/cid'}]
      responses:
        '200':
          description: Leader, voters, members, health
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Cluster'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/cluster/snapshot:
    post:
      tags: [cluster]
      operationId: saveCluster
      summary: Save the record
      description: |
        The whole record of tasks and nodes, as of a moment after the request
        came, with a checksum at its end: for `ecsctl cluster restore`. Output
        beyond the record's heads is not in it; sealed secrets of unfinished
        tasks are, sealed, and so are the hashes of API keys and join tokens.
      responses:
        '200':
          description: The snapshot
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/cluster/gossip-key:
    post:
      tags: [cluster]
      operationId: rotateGossipKey
      summary: Rotate the key that encrypts gossip
      description: |
        Takes a key with the role `admin`. A new key is drawn and goes to every
        node over mutual TLS; it encrypts once all have confirmed it, and the old
        one opens nothing once all have confirmed that. The answer comes at once,
        the rotation goes on under whichever leader there is: `gossip_key` of
        GET /v2/cluster says at which step it is and who is waited for. Nodes that
        are gone are skipped and get the keys when they are back. 409
        `rotation_refused` while another rotation is under way, or while control
        nodes of different versions run.
      responses:
        '202':
          description: The rotation has begun
          content:
            application/json:
              schema: {$ref: '#/components/schemas/GossipKey'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '409': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/keys:
    get:
      tags: [service]
      operationId: listKeys
      summary: List the API keys of the record, revoked ones included
      description: |
        Takes a key with the role `admin`. Keys of an htpasswd file are not in
        the record. The newest 1,000 revoked keys are kept.
      responses:
        '200':
          description: All of them, by id, without secrets
          content:
            application/json:
              schema: {$ref: '#/components/schemas/KeyList'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    post:
      tags: [service]
      operationId: makeKey
      summary: Make an API key
      description: |
        Takes a key with the role `admin`. The secret is in this answer and
        nowhere else: the record keeps a bcrypt hash. The key counts at every
        control node once that has seen the record, within milliseconds. Limits
        that are absent are the control nodes' defaults; 0 is no limit.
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
          description: The key, with its secret
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Key'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '409': {$ref: '#/components/responses/Problem'}
        '408': {$ref: '#/components/responses/Problem'}
        '413': {$ref: '#/components/responses/Problem'}
        '415': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/keys/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    delete:
      tags: [service]
      operationId: revokeKey
      summary: Revoke an API key, at once and for ever
      description: |
        Takes a key with the role `admin`. What the key's tasks do is not
        touched: cancel them. Revoking it again changes nothing. 409
        `last_admin_key` for the only admin key there is.
      responses:
        '200':
          description: The key, revoked
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Key'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '404': {$ref: '#/components/responses/Problem'}
        '409': {$ref: '#/components/responses/Problem'}
        '408': {$ref: '#/components/responses/Problem'}
        '413': {$ref: '#/components/responses/Problem'}
        '415': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/join/tokens:
    get:
      tags: [cluster]
      operationId: listJoinTokens
      summary: List the join tokens of the record, without their secrets
      description: |
        Takes a key with the role `admin`. Used, withdrawn and old ones are there
        until others take their place.
      responses:
        '200':
          description: All of them
          content:
            application/json:
              schema: {$ref: '#/components/schemas/TokenList'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    post:
      tags: [cluster]
      operationId: makeJoinToken
      summary: Make a join token
      description: |
        Takes a key with the role `admin`, and a control node with `--ca-key`.
        The token lets one node get its first certificate, once. It is told in
        this answer and nowhere else: the record keeps its hash.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/TokenRequest'}
            examples:
              agent: {value: {role: agent, ttl: 15m}}
      responses:
        '201':
          description: The token
          content:
            application/json:
              schema: {$ref: '#/components/schemas/IssuedToken'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '409': {$ref: '#/components/responses/Problem'}
        '408': {$ref: '#/components/responses/Problem'}
        '413': {$ref: '#/components/responses/Problem'}
        '415': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/join/tokens/{id}:
    parameters: [{name: id, in: path, required: true, description: 'As listed, or 6 digits and more of its beginning', schema: {type: string}}]
    delete:
      tags: [cluster]
      operationId: withdrawJoinToken
      summary: Have a join token admit nobody
      description: |
        Takes a key with the role `admin`. Again changes nothing. 409 `stale`
        where a node has used the token before: revoke its certificates then.
      responses:
        '200':
          description: The token, withdrawn
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Token'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '404': {$ref: '#/components/responses/Problem'}
        '409': {$ref: '#/components/responses/Problem'}
        '408': {$ref: '#/components/responses/Problem'}
        '413': {$ref: '#/components/responses/Problem'}
        '415': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/join:
    post:
      tags: [cluster]
      security: []
      operationId: joinCluster
      summary: Get a new node's first certificate for a join token
      description: |
        Needs no key: the token is one. Over HTTPS only, save on the machine of
        the control node itself. The node's id follows from its key. The same
        request may be repeated while the token is good.
      requestBody:
        required: true
        description: At most 16 KiB.
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Admission'}
      responses:
        '201':
          description: What the node needs
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Admitted'}
        '400': {$ref: '#/components/responses/Problem'}
        '403': {$ref: '#/components/responses/Problem'}
        '408': {$ref: '#/components/responses/Problem'}
        '413': {$ref: '#/components/responses/Problem'}
        '415': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/revocations:
    get:
      tags: [cluster]
      operationId: listRevocations
      summary: List the certificates that control nodes accept no more
      responses:
        '200':
          description: All of them
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RevocationList'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
    post:
      tags: [cluster]
      operationId: revokeCertificate
      summary: Revoke a certificate, or all that a node has so far
      description: |
        Takes a key with the role `admin`. Every control node refuses it on all
        its ports as soon as it has seen the record, and cuts the connections
        that it opened. A node that is to come back needs a new join token.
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
          description: The revocation
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Revocation'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '404': {$ref: '#/components/responses/Problem'}
        '409': {$ref: '#/components/responses/Problem'}
        '408': {$ref: '#/components/responses/Problem'}
        '413': {$ref: '#/components/responses/Problem'}
        '415': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v2/logs:
    get:
      tags: [service]
      operationId: findLogs
      summary: Gather the log lines of one request from all nodes
      description: |
        The caller's own lines only: those of its requests and of its tasks; an
        operator gets everybody's.
        Nodes keep the last few MiB of their logs in memory. A node that does not
        answer within 3 s is named in `silent`. Lines are ordered by the clocks
        of the nodes that wrote them; what looks like a secret is left out.
      parameters:
        - name: cid
          in: query
          required: true
          description: The correlation id, as `X-Correlation-ID` gave it.
          schema: {type: string, pattern: '^[A-Za-z0-9._-]{1,64}$'}
        - name: limit
          in: query
          description: The newest so many lines.
          schema: {type: integer, minimum: 1, maximum: 5000, default: 1000}
        - $ref: '#/components/parameters/cid'
      responses:
        '200':
          description: What was found
          content:
            application/json:
              schema: {$ref: '#/components/schemas/LogList'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v1.1/tasks: &v11
    post:
      tags: [v1]
      summary: Run a task and wait for its end
      description: |
        Tasks have egress, Docker's default capabilities, 1 GiB of memory and
        keep up to 64 MiB of each stream. A cut answer carries
        `X-ECS-Truncated`. With an `Idempotency-Key` the same request may be
        repeated, on any node, and gets the same answer.
      parameters: &v1parameters
        - $ref: '#/components/parameters/idempotencyKey'
        - $ref: '#/components/parameters/cid'
      requestBody:
        required: true
        description: At most 5 KiB.
        content:
          application/json:
            schema: {$ref: '#/components/schemas/TaskRequestV11'}
            examples:
              hello:
                value: {docker_image: 'ecs-demo/busybox:1', cmd: [echo, hello]}
      responses: &v1responses
        '201':
          description: The program ended; 137 when it ran out of memory
          headers:
            X-ECS-Truncated: {description: 'The streams that were cut: `stdout=<bytes>, stderr=<bytes>`', schema: {type: string}}
            Server-Timing: {description: Where the time went, schema: {type: string}}
          content:
            application/json:
              schema: {$ref: '#/components/schemas/TaskResultV1'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '429': {$ref: '#/components/responses/Limited'}
        '403': {description: 'image_denied: the registry refuses the caller''s credentials', content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}}
        '404': {description: 'image_not_found: missing, or private and no creds given', content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}}
        '409': {description: cancelled or key_conflict, content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}}
        '410': {$ref: '#/components/responses/Problem'}
        '408': {$ref: '#/components/responses/Problem'}
        '413': {$ref: '#/components/responses/Problem'}
        '415': {$ref: '#/components/responses/Problem'}
        '422': {description: start_failed or image_invalid, content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}}
        '502': {description: 'image_unavailable: no registry can be reached', content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}}
        '503': {$ref: '#/components/responses/Later'}
        '504': {description: 'timed_out, pull_timed_out or deadline_exceeded', content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}}
  /v1.1/tasks/: *v11
  /v1.0/tasks: &v10
    post:
      tags: [v1]
      summary: Run a task and wait for its end; the tag is a member of its own
      parameters: *v1parameters
      requestBody:
        required: true
        description: At most 5 KiB.
        content:
          application/json:
            schema: {$ref: '#/components/schemas/TaskRequestV10'}
            examples:
              hello:
                value: {docker_image: ecs-demo/busybox, tag: '1', cmd: [echo, hello]}
      responses: *v1responses
  /v1.0/tasks/: *v10
  /v1.1/_version: &version
    get:
      tags: [v1]
      summary: The service's version
      responses:
        '200':
          description: The version
          content:
            application/json:
              schema: {$ref: '#/components/schemas/VersionV1'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v1.0/_version: *version
  /v1.1/_noop: &noop
    get:
      tags: [v1]
      summary: Do nothing, to measure the way here and back
      responses:
        '200':
          description: Nothing was done
          content:
            application/json:
              schema: {$ref: '#/components/schemas/NoopV1'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /v1.0/_noop: *noop
  /v1.1/_health: &health
    get:
      tags: [v1]
      summary: The service's health
      parameters:
        - name: quick
          in: query
          description: '`false` adds the parts to `details`.'
          schema: {enum: ['true', 'false'], default: 'true'}
      responses:
        '200':
          description: Green
          content: &healthContent
            application/json:
              schema: {$ref: '#/components/schemas/HealthV1'}
        '400': {$ref: '#/components/responses/Problem'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503':
          description: 'Red: no agent can run a task, or this node cannot answer'
          content: *healthContent
  /v1.0/_health: *health

  /metrics:
    get:
      tags: [service]
      summary: Metrics for Prometheus
      responses:
        '200': {description: Metrics, content: {text/plain: {}}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Later'}
  /openapi.yaml:
    get: {tags: [service], security: [], summary: This description, responses: {'200': {description: OpenAPI 3.1, content: {application/yaml: {}}}, '429': {$ref: '#/components/responses/Limited'}}}
  /docs:
    get: {tags: [service], security: [], summary: Documentation for people, responses: {'200': {description: A page, content: {text/html: {}}}, '429': {$ref: '#/components/responses/Limited'}}}
  /:
    get:
      tags: [service]
      security: []
      summary: Where to go from here; browsers are sent to the dashboard
      description: |
        Whoever accepts `text/html` is sent to the dashboard below `/ui/`: the cluster by zone, tasks with their bill of
        time and their output live, log lines of one request. It shows what the key that signs in there sees through
        these routes, and changes nothing. Its addresses are for people and may change.
      responses:
        '200': {description: Paths, content: {application/json: {schema: {$ref: '#/components/schemas/Index'}}}}
        '303': {description: To the dashboard}
        '429': {$ref: '#/components/responses/Limited'}

components:
  securitySchemes:
    basic: {type: http, scheme: basic, description: Key and secret.}

  parameters:
    taskID: {name: id, in: path, required: true, schema: {type: string}}
    nodeID: {name: id, in: path, required: true, description: The node's id, or its name., schema: {type: string}}
    wait:
      name: wait
      in: query
      allowEmptyValue: true
      description: How long to wait for the end of the task, at most 1h; without a value 60s. It shortens the default queue limit of a new task to 60s.
      schema: {$ref: '#/components/schemas/Duration'}
    maxInline:
      name: max_inline
      in: query
      description: How much of each stream the answer holds at most, up to 64MiB; 1MiB when waiting. The node may hold less.
      schema: {$ref: '#/components/schemas/Size'}
    idempotencyKey:
      name: Idempotency-Key
      in: header
      description: The same key with the same body is the same task, on any node, for as long as its record lives. With another body it is a `key_conflict`.
      schema: {type: string, minLength: 1, maxLength: 255}
    cid:
      name: X-Correlation-ID
      in: header
      schema: {type: string, pattern: '^[A-Za-z0-9._-]{1,64}$'}

  responses:
    AcceptedTask:
      description: The task, not finished yet
      headers:
        Location: {description: Where the task is, schema: {type: string}}
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Task'}
    FinishedTask:
      description: The task
      headers:
        Server-Timing: {description: The times of a finished task, schema: {type: string}}
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Task'}
    Node:
      description: The node
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Node'}
    Problem:
      description: An error
      content:
        application/problem+json:
          schema: {$ref: '#/components/schemas/Problem'}
    Unauthorized:
      description: Key and secret are missing or refused; `detail` says which
      headers:
        WWW-Authenticate: {schema: {type: string}}
      content:
        application/problem+json:
          schema: {$ref: '#/components/schemas/Problem'}
    Limited:
      description: 'A limit of the key or of the address is reached; `limit` names it'
      headers:
        Retry-After: {description: Seconds, schema: {type: integer}}
      content:
        application/problem+json:
          schema: {$ref: '#/components/schemas/Problem'}
    Later:
      description: Not now; try again or ask another node
      headers:
        Retry-After: {description: Seconds, schema: {type: integer}}
      content:
        application/problem+json:
          schema: {$ref: '#/components/schemas/Problem'}

  schemas:
    Index:
      type: object
      additionalProperties: false
      required: [version, documentation, openapi]
      properties:
        version: {type: string}
        documentation: {type: string, description: A path.}
        openapi: {type: string, description: A path.}
        dashboard: {type: string, description: A path; absent where there is none.}
    LogList:
      type: object
      additionalProperties: false
      required: [cid, lines, truncated, asked, silent]
      properties:
        cid: {type: string}
        lines:
          type: array
          description: Oldest first. Members beyond these say more.
          items:
            type: object
            required: [time, level, msg, cid]
            properties:
              time: {type: string, format: date-time}
              level: {enum: [DEBUG, INFO, WARN, ERROR]}
              msg: {type: string}
              cid: {type: string}
              node: {type: string, description: That wrote it.}
              daemon: {type: string}
              owner: {type: string}
              task: {type: string}
              attempt: {type: integer}
              trace: {type: string, description: W3C trace id.}
        truncated: {type: boolean, description: Older lines were left out.}
        asked: {type: integer, description: How many nodes were asked.}
        silent:
          type: array
          description: Nodes that did not answer.
          items:
            type: object
            additionalProperties: false
            required: [node, role, detail]
            properties:
              node: {type: string}
              role: {enum: [control, agent]}
              detail: {type: string}
    Duration: {type: string, description: Go-style, examples: [90s, 5m, 1h30m]}
    Size:
      description: Bytes, as a number or with a unit (KiB, MiB, GiB, TiB, KB, MB, GB, TB, B). Answers give the largest binary unit that divides it.
      type: [string, integer]
      examples: [128MiB, 1GiB, 1048576]
    CPU:
      description: Cores, with at most three decimals, or thousandths as "250m". Answers give the number.
      type: [number, string]
      examples: [0.25, 250m]
    State: {enum: [pending, assigned, running, finished]}
    Outcome:
      enum: [exited, timed_out, oom_killed, cancelled, image_not_found, image_denied, image_unavailable, image_invalid, pull_timed_out, start_failed, queue_expired, deadline_exceeded, interrupted, node_lost]

    TaskRequest:
      type: object
      additionalProperties: false
      required: [image]
      description: |
        Members that are designed but not built yet answer 501: `webhook`, `priority`,
        `resources.disk`, `placement.constraints`.
        A member that is null counts as absent.
      properties:
        image: {type: string, description: 'Repository with tag or digest, never an id. Without either: the tag `latest`.'}
        command: {type: array, minItems: 1, items: {type: string}, description: Replaces the image's CMD. One argument has at most 131071 bytes.}
        entrypoint: {type: array, items: {type: string}, description: Replaces the image's ENTRYPOINT; empty is none at all.}
        env: {type: array, items: {type: string, pattern: '^[^=]+='}, description: KEY=value}
        secret_env: {type: array, items: {type: string, pattern: '^[^=]+='}, description: 'KEY=value, sealed, never echoed'}
        workdir: {type: string, pattern: '^/', description: 'Absolute, without `..`, not in /proc or /sys.'}
        user: {type: string, description: 'Name or id, with :group or :gid or without.'}
        stdin: {$ref: '#/components/schemas/Content', description: 'What the program reads from standard input, which ends behind it. Not together with `open_stdin` or `tty`.'}
        open_stdin:
          type: boolean
          default: false
          description: |
            Standard input stays open for whoever attaches. What was sent to a lost attempt can't be sent again, so
            `delivery` is `at_most_once` then unless the request says otherwise; `max_output` is 64MiB.
        tty: {type: boolean, default: false, description: 'Gives the program a terminal; all it writes is stdout. `max_output` is 64MiB then unless the request says otherwise.'}
        files:
          type: array
          maxItems: 64
          description: Written before the program starts, as its user. The whole body has at most 256 KiB.
          items:
            type: object
            additionalProperties: false
            required: [path, content]
            properties:
              path: {type: string, pattern: '^/', description: 'Absolute and clean, not in /proc, /sys or /.ecs.'}
              mode: {type: string, pattern: '^0?[0-7]{1,3}$', default: '0644', description: Permission bits in octal}
              content: {$ref: '#/components/schemas/Content'}
        outputs:
          type: array
          maxItems: 32
          uniqueItems: true
          items: {type: string, maxLength: 1024, pattern: '^/.'}
          description: |
            Files and directories to keep when the program has ended: exited, timed out, out of memory or stopped.
            Absolute and clean, none in another, not in /proc, /sys, /dev or /.ecs. All of them are one tar of at most
            64 MiB and 65,536 entries, which is cut at a whole entry; see `GET /v2/tasks/{id}/outputs`. One that is not
            there is no failure.
        resources:
          type: object
          additionalProperties: false
          properties:
            cpu: {$ref: '#/components/schemas/CPU', description: Reserved; default 0.25}
            cpu_limit: {$ref: '#/components/schemas/CPU', description: 'Ceiling; default 1, or cpu when that is more'}
            memory: {$ref: '#/components/schemas/Size', description: 'Reserved and ceiling; default 256MiB, at least 6MiB'}
            pids: {type: integer, minimum: 1, maximum: 4096, default: 256}
        cap_add: {type: array, items: {type: string}, description: 'Capabilities, within the operator''s allow-list. All are dropped otherwise.'}
        network: {enum: [none, egress], default: none}
        timeouts:
          type: object
          additionalProperties: false
          properties:
            queue: {$ref: '#/components/schemas/Duration', description: 'Default 24h, with wait 60s'}
            pull: {$ref: '#/components/schemas/Duration', description: Default 5m}
            run: {$ref: '#/components/schemas/Duration', description: Default 5m}
            total: {$ref: '#/components/schemas/Duration', description: Default none}
        retry:
          type: object
          additionalProperties: false
          properties:
            infrastructure: {type: integer, minimum: 0, maximum: 10, default: 3, description: 'How often an attempt lost to the service''s machines (`node_lost`, `interrupted`) is repeated, elsewhere if possible: at once the first time, then after a pause that doubles, from `backoff` (1s) to at most 30s.'}
            program:
              type: integer
              minimum: 0
              maximum: 10
              default: 0
              description: |
                How often a program that failed is run again: one that `exited` with a code other than 0, or with one of
                `on_exit_codes`. Nothing else counts: not `oom_killed` and not `timed_out` unless asked for there, never
                what kept it from starting. The two budgets are apart. Not with `at_most_once`, which is never repeated.
                `timeouts.run` is each attempt's own, `timeouts.total` is over all of them and their pauses: what would be
                repeated only after it is over is not repeated.
            on_exit_codes:
              type: array
              minItems: 1
              maxItems: 32
              items: {type: integer, minimum: 1, maximum: 255}
              description: 'The codes after which it is worth another try; without it all but 0. 137 asks for `oom_killed` too, 124 for `timed_out`. Only with `program`.'
            backoff: {$ref: '#/components/schemas/Duration', description: 'The pause before the program is run again, 1ms to 1h, default 1s. It doubles each time up to 5m; up to half of it is added at random. Only with `program`.'}
        delivery: {enum: [at_least_once, at_most_once], default: at_least_once, description: '`at_most_once` is the default with open_stdin.'}
        lease: {$ref: '#/components/schemas/Duration', description: 'How long the program may outlive contact, 10s to 10m. Default 10s, at_most_once 5m.'}
        placement:
          type: object
          additionalProperties: false
          properties:
            zones: {type: array, maxItems: 32, items: {type: string}}
            spread: {enum: [spread, pack], default: spread}
        registry_auth: {$ref: '#/components/schemas/RegistryAuth'}
        max_output: {$ref: '#/components/schemas/Size', description: 'Kept of each stream; default 1MiB, at most 64MiB'}
        max_inline: {$ref: '#/components/schemas/Size', description: 'Held by the answer of each stream; default 1MiB, at most 64MiB'}
        labels:
          type: object
          maxProperties: 32
          additionalProperties: {type: string, maxLength: 256}
        retention: {$ref: '#/components/schemas/Duration', description: 'How long the record is kept at most; default 24h, at most 168h'}

    AttachMessage:
      description: A message of the control channel. One member is set.
      type: object
      additionalProperties: false
      minProperties: 1
      maxProperties: 1
      properties:
        resize:
          type: object
          required: [rows, cols]
          properties: {rows: {type: integer, minimum: 1, maximum: 65535}, cols: {type: integer, minimum: 1, maximum: 65535}}
        signal: {type: string, description: 'INT, TERM, ..., with or without SIG'}
        close_stdin: {type: boolean}
        state:
          type: object
          required: [state]
          properties:
            state: {$ref: '#/components/schemas/State'}
            stopping: {$ref: '#/components/schemas/Outcome'}
            waiting_because: {type: string}
            queue_position: {type: integer}
        attempt: {type: integer, minimum: 1}
        stdin:
          type: object
          required: [taken]
          properties:
            taken: {type: integer}
            ended: {type: boolean, description: The program's standard input has ended}
            closed: {type: boolean, description: 'The program takes nothing, or nothing any more'}
        exit: {$ref: '#/components/schemas/Task'}
        error: {$ref: '#/components/schemas/Problem'}

    Content:
      description: A plain string, or bytes in an encoding.
      oneOf:
        - {type: string}
        - type: object
          additionalProperties: false
          required: [data]
          properties:
            encoding: {enum: [utf-8, base64], default: utf-8}
            data: {type: string}

    RegistryAuth:
      type: object
      additionalProperties: false
      required: [username, password]
      properties:
        username: {type: string, minLength: 1}
        password: {type: string, minLength: 1}
        email: {type: string}

    Task:
      type: object
      additionalProperties: false
      required: [id, cid, state, attempts, spec, submitted_at]
      properties:
        id: {type: string}
        owner: {type: string, description: The key it belongs to}
        cid: {type: string, description: Correlation id of the request that made it}
        trace_id: {type: string, pattern: '^[0-9a-f]{32}$', description: W3C trace id of that request}
        idempotency_key: {type: string}
        state: {$ref: '#/components/schemas/State'}
        outcome: {$ref: '#/components/schemas/Outcome'}
        exit_code: {type: integer}
        signal: {type: string}
        reason: {type: string}
        stopping: {$ref: '#/components/schemas/Outcome', description: What an unfinished task was asked to end with}
        stdout: {$ref: '#/components/schemas/Stream'}
        stderr: {$ref: '#/components/schemas/Stream'}
        output_incomplete: {type: boolean, description: 'Output that was asked for inline, or followed, is gone: what is here is not all of it; of an attempt that ran again too.'}
        outputs: {$ref: '#/components/schemas/Outputs', description: Once the task has finished, if it asked for any and its program ran}
        image_digest: {type: string}
        node: {type: string}
        zone: {type: string}
        attempts: {type: array, items: {$ref: '#/components/schemas/Attempt'}}
        submitted_at: {type: string, format: date-time}
        finished_at: {type: string, format: date-time}
        times: {$ref: '#/components/schemas/Times'}
        overhead_ms: {type: number, minimum: 0, description: Total less the program's own run}
        warm:
          type: string
          enum: [hit, first, empty, budget, draining, ended]
          description: >-
            hit, where the task took a container that its node had started ahead; absent where the node starts none,
            which is so unless its --warm-count asks for some. Else why the task took none: no two before it had
            asked for one like it of late (first), they were all taken (empty), the node's budget had no room for it (budget),
            the node was to take no more tasks (draining), or the one it took had ended before the program began
            (ended).
        not_before: {type: string, format: date-time, description: 'Of a task whose program failed and is run again: it is `pending`, and placed at this time at the earliest.'}
        waiting_because: {type: string}
        queue_position: {type: integer, minimum: 1, description: 'In the queue for a node; absent while the task backs off.'}
        spec: {$ref: '#/components/schemas/Spec'}

    Stream:
      type: object
      additionalProperties: false
      required: [bytes, kept, sha256, truncated]
      properties:
        encoding: {enum: [utf-8, base64]}
        data: {type: string, description: 'The beginning of the kept bytes, all of them when its length is `kept`. In lists and events it is left out.'}
        bytes: {type: integer, minimum: 0, description: The program wrote}
        kept: {type: integer, minimum: 0, description: Of them are kept}
        sha256: {type: string, pattern: '^[0-9a-f]{64}$', description: Of the kept ones}
        truncated: {type: boolean}

    Outputs:
      type: object
      description: The files that a task left, as one tar
      additionalProperties: false
      required: [bytes, entries, sha256, truncated]
      properties:
        bytes: {type: integer, minimum: 0, description: Size of the tar}
        entries: {type: integer, minimum: 0, description: 'Files, directories and links in it'}
        sha256: {type: string, pattern: '^[0-9a-f]{64}$', description: Of the tar}
        truncated: {type: boolean, description: There was more than is kept}
        missing: {type: array, items: {type: string}, description: Paths that were not there}
        lost: {type: string, description: Why the files could not be kept; there is no tar then}

    Attempt:
      type: object
      additionalProperties: false
      required: [number, node, zone]
      properties:
        number: {type: integer, minimum: 1}
        node: {type: string}
        zone: {type: string}
        outcome: {$ref: '#/components/schemas/Outcome'}
        exit_code: {type: integer}
        reason: {type: string}
        placed: {type: string, format: date-time}
        started: {type: string, format: date-time}
        ended: {type: string, format: date-time}
        retry_at: {type: string, format: date-time, description: 'When the next attempt could be placed at the earliest, after the program failed'}

    Times:
      type: object
      description: Milliseconds. Each part is timed by one clock; a part the answering node cannot know is absent.
      additionalProperties: {type: number, minimum: 0}
      propertyNames:
        enum: [accepted_ms, committed_ms, queued_ms, placed_ms, assigned_ms, image_ms, create_ms, start_ms, run_ms, output_ms, reported_ms, recorded_ms, transfer_ms, answered_ms, total_ms]

    Spec:
      type: object
      description: The task as accepted, every default filled in, without secrets.
      additionalProperties: false
      required: [image, resources, network, timeouts, retry, delivery, lease, placement, max_output, retention]
      properties:
        image: {type: string}
        command: {type: array, items: {type: string}}
        entrypoint: {type: array, items: {type: string}}
        env: {type: array, items: {type: string}}
        secret_env: {type: array, items: {type: string}, description: Names only}
        workdir: {type: string}
        user: {type: string}
        stdin_bytes: {type: integer, description: Size of stdin as submitted}
        open_stdin: {type: boolean}
        tty: {type: boolean}
        files:
          type: array
          description: Without their content
          items:
            type: object
            additionalProperties: false
            required: [path, mode, bytes]
            properties:
              path: {type: string}
              mode: {type: string}
              bytes: {type: integer}
        outputs: {type: array, items: {type: string}}
        resources:
          type: object
          additionalProperties: false
          properties:
            cpu: {$ref: '#/components/schemas/CPU'}
            cpu_limit: {$ref: '#/components/schemas/CPU'}
            memory: {$ref: '#/components/schemas/Size'}
            pids: {type: integer}
        cap_add: {type: array, items: {type: string}}
        network: {enum: [none, egress]}
        timeouts:
          type: object
          additionalProperties: {$ref: '#/components/schemas/Duration'}
        retry:
          type: object
          properties:
            infrastructure: {type: integer}
            program: {type: integer}
            on_exit_codes: {type: array, items: {type: integer}}
            backoff: {$ref: '#/components/schemas/Duration'}
        delivery: {enum: [at_least_once, at_most_once]}
        lease: {$ref: '#/components/schemas/Duration'}
        placement:
          type: object
          properties:
            zones: {type: array, items: {type: string}}
            spread: {enum: [spread, pack]}
        has_registry_auth: {type: boolean}
        max_output: {$ref: '#/components/schemas/Size'}
        labels: {type: object, additionalProperties: {type: string}}
        retention: {$ref: '#/components/schemas/Duration'}

    TaskList:
      type: object
      additionalProperties: false
      required: [tasks]
      properties:
        tasks: {type: array, items: {$ref: '#/components/schemas/Task'}}
        next_cursor: {type: string}

    OutputEvent:
      type: object
      additionalProperties: false
      required: [attempt, stream, offset, encoding, data]
      properties:
        attempt: {type: integer, minimum: 1}
        stream: {enum: [stdout, stderr]}
        offset: {type: integer, minimum: 0}
        encoding: {enum: [utf-8, base64]}
        data: {type: string}

    Capacity:
      type: object
      additionalProperties: false
      required: [cpu, memory]
      properties:
        cpu: {$ref: '#/components/schemas/CPU'}
        memory: {$ref: '#/components/schemas/Size'}
    Node:
      type: object
      additionalProperties: false
      required: [id, name, zone, status, drain, capacity, reserved, free, attempts, epoch]
      properties:
        id: {type: string}
        name: {type: string}
        zone: {type: string}
        status: {enum: [ready, draining, lost, left]}
        drain: {type: boolean, description: An operator wants it empty}
        unfit: {type: string, description: Why it can take no task now}
        capacity: {$ref: '#/components/schemas/Capacity'}
        reserved: {$ref: '#/components/schemas/Capacity'}
        free: {$ref: '#/components/schemas/Capacity'}
        attempts: {type: integer, minimum: 0, description: Live ones}
        attributes:
          type: object
          additionalProperties: {type: string}
          description: |
            What the agent registered with: `egress` is `true` where tasks can have a network, `warm_slots` is how
            many containers it may start ahead of tasks.
        engine: {type: string}
        version: {type: string}
        epoch: {type: integer, description: Lease epoch of the present registration}
        registered_at: {type: string, format: date-time}
    NodeList:
      type: object
      additionalProperties: false
      required: [nodes]
      properties:
        nodes: {type: array, items: {$ref: '#/components/schemas/Node'}}

    ImageList:
      type: object
      additionalProperties: false
      required: [images]
      properties:
        images: {type: array, items: {$ref: '#/components/schemas/Image'}}
        more: {type: boolean, description: 'There are others, which have no room here'}
        notes: {$ref: '#/components/schemas/WishNotes'}
    WishNotes:
      type: array
      items: {type: string}
      description: 'For people: what is in the way of wishes as things are, and what to do; absent: nothing'
    Image:
      type: object
      additionalProperties: false
      required: [image, nodes, parked]
      properties:
        image: {type: string}
        nodes: {type: integer, description: 'That hold it, of those connected'}
        warm: {type: integer, description: 'Containers wished for, over the whole cluster; absent: none'}
        parked: {type: integer, description: 'Of those, how many wait for a task'}
    WarmRequest:
      type: object
      additionalProperties: false
      required: [image, count]
      properties:
        image: {type: string}
        count: {type: integer, minimum: 0, maximum: 4096}
    WarmAnswer:
      type: object
      additionalProperties: false
      required: [image, count]
      properties:
        image: {type: string}
        count: {type: integer, minimum: 0, maximum: 4096}
        notes: {$ref: '#/components/schemas/WishNotes'}

    Leaving:
      type: object
      additionalProperties: false
      required: [node, role, detail]
      properties:
        node: {type: string}
        role: {enum: [control, agent]}
        detail: {type: string, description: 'What happens now, for people'}
    GossipKey:
      type: object
      additionalProperties: false
      required: [version, id]
      properties:
        version: {type: integer, description: 'Of the ring of keys; 0: the key was never rotated'}
        id: {type: string, description: A hash of the key that encrypts}
        next: {type: string, description: Of the one that a rotation under way brings}
        step: {enum: [add, use, remove], description: 'Absent: no rotation is under way'}
        started_at: {type: string, format: date-time}
        started_by: {type: string}
        ended_at: {type: string, format: date-time}
        waiting:
          type: array
          description: Nodes that have not confirmed the newest ring
          items:
            type: object
            additionalProperties: false
            required: [id, role]
            properties:
              id: {type: string}
              name: {type: string}
              role: {enum: [control, agent]}
              gone: {type: boolean, description: Nothing is heard of it}
        skipped: {type: array, items: {type: string}, description: 'Nodes that were gone, by id: they get the keys when they are back'}

    Cluster:
      type: object
      additionalProperties: false
      required: [name, node, version, term, applied, voters, members, tasks, health, gossip_key]
      properties:
        name: {type: string}
        gossip_key: {$ref: '#/components/schemas/GossipKey'}
        node: {type: string, description: The one that answers}
        version: {type: string}
        leader: {type: string, description: Absent while none is known}
        term: {type: integer}
        applied: {type: integer, description: Log index that the answer reflects}
        voters:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [id, addr, voter, leader]
            properties:
              id: {type: string}
              addr: {type: string}
              voter: {type: boolean}
              leader: {type: boolean}
        members:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [id, role, zone, version]
            properties:
              id: {type: string}
              name: {type: string, description: Absent of an agent that has not registered yet}
              role: {enum: [control, agent]}
              zone: {type: string}
              version: {type: string}
              http: {type: string, description: 'host:port of a control node'}
              draining: {type: boolean}
        tasks:
          type: object
          additionalProperties: {type: integer, minimum: 0}
        health:
          type: object
          additionalProperties: false
          required: [ready]
          properties:
            ready: {type: boolean}
            reasons: {type: array, items: {type: string}}
            checks:
              type: array
              items:
                type: object
                additionalProperties: false
                required: [name, ok]
                properties:
                  name: {type: string}
                  ok: {type: boolean}
                  detail: {type: string}

    KeyRequest:
      type: object
      additionalProperties: false
      required: [role]
      properties:
        name: {type: string, maxLength: 128, description: For people}
        role: {$ref: '#/components/schemas/Role'}
        rate: &rate {type: integer, minimum: 0, maximum: 1000000, description: 'Requests a second, of each control node; absent: the default, 0: no limit'}
        concurrency: &concurrency {type: integer, minimum: 0, maximum: 1000000, description: Requests at once, at each control node}
        quota: &quota {type: integer, minimum: 0, maximum: 1000000, description: Tasks that wait for a node, and as many that wait to be run again}
    Role:
      description: '`run`: its own tasks. `operate`: also sees and cancels all tasks, sees nodes and drains them. `admin`: also keys and the cluster itself.'
      enum: [run, operate, admin]
    Key:
      type: object
      additionalProperties: false
      required: [id, role]
      properties:
        id: {type: string, description: What callers send as the key}
        name: {type: string}
        role: {$ref: '#/components/schemas/Role'}
        secret: {type: string, description: In the answer that made the key and in no other}
        rate: *rate
        concurrency: *concurrency
        quota: *quota
        created_at: {type: string, format: date-time}
        created_by: {type: string}
        revoked_at: {type: string, format: date-time}
        revoked_by: {type: string}
    TokenRequest:
      type: object
      additionalProperties: false
      required: [role]
      properties:
        role: {$ref: '#/components/schemas/NodeRole'}
        ttl: {allOf: [{$ref: '#/components/schemas/Duration'}], description: 'How long it is good: 15m unless given, 1h at most'}
    NodeRole: {enum: [control, agent]}
    IssuedToken:
      type: object
      additionalProperties: false
      required: [token, role, expires_at]
      properties:
        token: {type: string}
        role: {$ref: '#/components/schemas/NodeRole'}
        expires_at: {type: string, format: date-time}
    Token:
      type: object
      additionalProperties: false
      required: [id, role, state, created_at, expires_at]
      properties:
        id: {type: string, description: 'SHA-256 of its secret, hexadecimal'}
        role: {$ref: '#/components/schemas/NodeRole'}
        state: {enum: [open, used, expired, withdrawn, void], description: '`void`: the key that made it may make none any more'}
        created_at: {type: string, format: date-time}
        created_by: {type: string, description: A key}
        expires_at: {type: string, format: date-time}
        spent_at: {type: string, format: date-time, description: When it was used or withdrawn}
        node: {type: string, description: The id of the node that used it}
    TokenList:
      type: object
      additionalProperties: false
      required: [tokens]
      properties:
        tokens: {type: array, items: {$ref: '#/components/schemas/Token'}}
    Admission:
      type: object
      additionalProperties: false
      required: [token, role, request]
      properties:
        token: {type: string}
        role: {$ref: '#/components/schemas/NodeRole'}
        request: {type: string, description: 'A certificate request, PEM. Nothing of it counts but its key: ECDSA P-256 or P-384, or Ed25519.'}
    Admitted:
      type: object
      additionalProperties: false
      required: [cluster, node, certificate, authority, gossip_key, join]
      properties:
        cluster: {type: string}
        node: {type: string, description: 'Its id, for ever'}
        certificate: {type: string, description: PEM}
        authority: {type: string, description: 'The cluster''s, PEM: the token says which one it has to be'}
        gossip_key: {type: string, description: Base64}
        seal_key: {type: string, description: 'Base64, for control nodes'}
        join: {type: array, items: {type: string}, description: Gossip addresses of control nodes}
    RevocationRequest:
      type: object
      additionalProperties: false
      description: Either `node` or `serial`, not both.
      properties:
        node: {type: string, maxLength: 128, description: Id or name; one that the cluster does not know is refused without `force`}
        serial: {type: string, pattern: '^[0-9A-Fa-f:]+$', description: 'Hexadecimal, as tools print it: with colons, in upper case, with zeros in front. It is kept without.'}
        force: {type: boolean, default: false, description: Take the id of a node that the cluster does not know}
    Revocation:
      type: object
      additionalProperties: false
      properties:
        node: {type: string}
        serial: {type: string}
        revoked_at: {type: string, format: date-time}
        revoked_by: {type: string}
    RevocationList:
      type: object
      additionalProperties: false
      required: [revocations]
      properties:
        revocations: {type: array, items: {$ref: '#/components/schemas/Revocation'}}
    KeyList:
      type: object
      additionalProperties: false
      required: [keys]
      properties:
        keys: {type: array, items: {$ref: '#/components/schemas/Key'}}
    Problem:
      type: object
      required: [type, title, status, code, cid]
      properties:
        type: {type: string}
        title: {type: string}
        status: {type: integer}
        detail: {type: string}
        code:
          description: A code of /docs, or in v1 the outcome of the task
          type: string
        cid: {type: string}
        errors:
          type: array
          items:
            type: object
            required: [pointer, detail]
            properties:
              pointer: {type: string, description: RFC 6901 pointer into the body}
              parameter: {type: string, description: Header or query parameter}
              detail: {type: string}
        limit: {enum: [key_rate, key_concurrency, key_quota, address_rate, address_concurrency, docs_rate, docs_concurrency, logs_concurrency, guesses], description: The limit that is reached}
        task: {type: string, description: The task it is about}
        lost:
          type: object
          required: [stream, bytes, kept, sha256]
          properties:
            stream: {enum: [stdout, stderr, outputs]}
            bytes: {type: integer}
            kept: {type: integer}
            sha256: {type: string}

    TaskRequestV11:
      type: object
      additionalProperties: false
      required: [docker_image, cmd]
      properties:
        docker_image: {type: string, examples: ['busybox:1']}
        cmd: {type: array, minItems: 1, items: {type: string}}
        creds: {$ref: '#/components/schemas/RegistryAuth'}
    TaskRequestV10:
      type: object
      additionalProperties: false
      required: [docker_image, tag, cmd]
      properties:
        docker_image: {type: string, examples: [xubuntu]}
        tag: {type: string, examples: [latest]}
        cmd: {type: array, minItems: 1, items: {type: string}}
        creds: {$ref: '#/components/schemas/RegistryAuth'}
    TaskResultV1:
      type: object
      additionalProperties: false
      required: [exitCode, stdout, stderr]
      properties:
        exitCode: {type: integer}
        stdout: {type: string, contentEncoding: base64}
        stderr: {type: string, contentEncoding: base64}
    LinksV1:
      type: object
      required: [self]
      properties:
        self: {type: object, required: [href], properties: {href: {type: string}}}
    NoopV1:
      type: object
      additionalProperties: false
      required: [links]
      properties:
        links: {$ref: '#/components/schemas/LinksV1'}
    VersionV1:
      type: object
      additionalProperties: false
      required: [version, links]
      properties:
        version: {type: string}
        links: {$ref: '#/components/schemas/LinksV1'}
    HealthV1:
      type: object
      additionalProperties: false
      required: [status, details, links]
      properties:
        status: {enum: [green, red]}
        details:
          type: object
          additionalProperties:
            type: object
            required: [status]
            properties:
              status: {enum: [green, red]}
              details: {type: object, additionalProperties: {type: string}}
        links: {$ref: '#/components/schemas/LinksV1'}

# From docs/bench.json, by `make bench`.
x-latency-on: '2 cores (AMD EPYC), 23 GiB, Linux 6.18.44-fc-v782, go1.26.8, load 2.7 before the run; Docker 20.10.24+dfsg1, cgroup v1; 2026-11-27'
x-latency:
  'DELETE /v2/keys/{id}': {p50_ms: 3.6, p99_ms: 5.0}
  'GET /docs': {p50_ms: 1.0, p99_ms: 22.7}
  'GET /metrics': {p50_ms: 4.7, p99_ms: 9.1}
  'GET /openapi.yaml': {p50_ms: 0.9, p99_ms: 1.1}
  'GET /v1.0/_health': {p50_ms: 0.7, p99_ms: 1.6}
  'GET /v1.0/_noop': {p50_ms: 0.5, p99_ms: 1.0}
  'GET /v1.0/_version': {p50_ms: 0.7, p99_ms: 0.8}
  'GET /v1.1/_health': {p50_ms: 1.0, p99_ms: 1.6}
  'GET /v1.1/_noop': {p50_ms: 0.5, p99_ms: 0.8}
  'GET /v1.1/_version': {p50_ms: 0.8, p99_ms: 2.0}
  'GET /v2/cluster': {p50_ms: 1.2, p99_ms: 1.7}
  'GET /v2/images': {p50_ms: 1.1, p99_ms: 3.5}
  'GET /v2/join/tokens': {p50_ms: 1.0, p99_ms: 1.2}
  'GET /v2/keys': {p50_ms: 1.6, p99_ms: 2.1}
  'GET /v2/logs': {p50_ms: 10.3, p99_ms: 31.1}
  'GET /v2/nodes': {p50_ms: 1.3, p99_ms: 2.1}
  'GET /v2/nodes/{id}': {p50_ms: 0.7, p99_ms: 1.7}
  'GET /v2/revocations': {p50_ms: 0.9, p99_ms: 1.2}
  'GET /v2/tasks': {p50_ms: 1.4, p99_ms: 319.2}
  'GET /v2/tasks/{id}': {p50_ms: 0.6, p99_ms: 0.7}
  'GET /v2/tasks/{id}/attach': {p50_ms: 856.7, p99_ms: 908.3}
  'GET /v2/tasks/{id}/events': {p50_ms: 355.4, p99_ms: 383.5}
  'GET /v2/tasks/{id}/output': {p50_ms: 0.4, p99_ms: 1.3}
  'GET /v2/tasks/{id}/outputs': {p50_ms: 13.1, p99_ms: 18.7}
  'POST /v1.0/tasks': {p50_ms: 962.6, p99_ms: 1000.2}
  'POST /v1.0/tasks/': {p50_ms: 994.0, p99_ms: 1046.6}
  'POST /v1.1/tasks': {p50_ms: 806.7, p99_ms: 870.8}
  'POST /v1.1/tasks/': {p50_ms: 977.6, p99_ms: 991.9}
  'POST /v2/cluster/snapshot': {p50_ms: 3.0, p99_ms: 3.9}
  'POST /v2/images/warm': {p50_ms: 5.5, p99_ms: 10.8}
  'POST /v2/join/tokens': {p50_ms: 3.9, p99_ms: 4.6}
  'POST /v2/keys': {p50_ms: 97.3, p99_ms: 100.3}
  'POST /v2/nodes/{id}/drain': {p50_ms: 4.9, p99_ms: 8.2}
  'POST /v2/nodes/{id}/undrain': {p50_ms: 3.6, p99_ms: 5.6}
  'POST /v2/tasks': {p50_ms: 9.1, p99_ms: 542.3}
  'POST /v2/tasks/{id}/cancel': {p50_ms: 30.2, p99_ms: 42.6}
