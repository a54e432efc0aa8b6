# Examples of the calls that save the files of a sandbox and continue from them.

pauseTask:
  - note: The task was submitted with `idle`.
    path: /v2/tasks/$TASK_ID/pause
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      print(box.pause().expires)
    go: |
      task, err := client.Sandbox(os.Getenv("TASK_ID")).Pause(ctx)
      CHECK
      fmt.Println(task.Paused.Expires)
    answer:
      id: &task 01mayg4hrjhfs3g8jmj474n5s3
      state: pending
      paused: {since: &saved 2026-12-28T14:20:03.112Z, expires: 2027-01-27T14:20:03.112Z, saved_at: *saved, cause: request}
      cid: &cid 01mayg4hrh5w0c7tq2e9zk3b6d
      attempts: [&first {number: 1, node: &node 01MAYG4GADT3SKR5N3C7BAAA76, zone: a, outcome: interrupted, saved: true}]
      submitted_at: &submitted 2026-12-28T14:16:12.819Z
      spec: &spec
        image: ecs-demo/busybox:1
        idle: true
        resources: {cpu: 0.01, memory: 256MiB}
        network: none
        timeouts: {total: 1h}
        retry: {infrastructure: 0}
        delivery: at_most_once
        lease: 5m
        placement: {spread: spread}
        max_output: 64MiB
        retention: 24h

resumeTask:
  - path: /v2/tasks/$TASK_ID/resume?wait=60s
    body: ten_minutes
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      box.resume(deadline="10m")
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      task, err := box.Resume(ctx, 10*time.Minute)
      CHECK
      fmt.Println(task.Deadline)
    answer:
      id: *task
      state: running
      deadline: 2026-12-29T09:10:00.204Z
      cid: *cid
      attempts: [*first, {number: 2, node: *node, zone: a}]
      submitted_at: *submitted
      spec: *spec

forkTask:
  - path: /v2/tasks/$TASK_ID/fork
    body: two
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      print([copy.id for copy in box.fork(2)])
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      copies, err := box.Fork(ctx, api.ForkRequest{Count: 2})
      CHECK
      fmt.Println(copies[0].ID(), copies[1].ID())
    status: 202
    answer:
      tasks:
        - {id: 01maygbjn8x2c4v7q9d0e5r3tk, state: pending, fork_of: *task, cid: *cid, attempts: [], submitted_at: *saved, spec: *spec}
        - {id: 01maygbjn9f6h1m8w3z5a7p2sy, state: pending, fork_of: *task, cid: *cid, attempts: [], submitted_at: *saved, spec: *spec}

moveTask:
  - note: The node of the task is drained.
    path: /v2/tasks/$TASK_ID/move
    go: |
      task, err := client.Move(ctx, os.Getenv("TASK_ID"))
      CHECK
      fmt.Println(task.Moves)
    answer: {id: *task, state: pending, moves: 1, cid: *cid, attempts: [*first], submitted_at: *submitted, spec: *spec}
