# Examples of the calls for tasks and batches. The type recipe in ../examples.go explains the fields.

submitTask:
  - title: Run a command and wait for its result
    path: /v2/tasks?wait=60s
    body: hello
    python: |
      result = client.run("ecs-demo/busybox:1", ["echo", "hello"])
      print(result.exit_code, result.text)
    go: |
      task, err := client.Submit(ctx, api.TaskRequest{
          Image:   "ecs-demo/busybox:1",
          Command: []string{"echo", "hello"},
      }, api.SubmitOptions{Wait: time.Minute})
      CHECK
      fmt.Println(task.State, task.Outcome)
      err = client.Download(ctx, os.Stdout, task,
          api.Stdout, api.DownloadOptions{})
      CHECK
    answer: &finished
      id: &task 01mayg4hrjhfs3g8jmj474n5s3
      state: finished
      outcome: exited
      exit_code: 0
      stdout: {data: "hello\n", encoding: utf-8, bytes: 6, kept: 6, truncated: false, sha256: 5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03}
      cid: &cid 01mayg4hrh5w0c7tq2e9zk3b6d
      attempts: &attempts [{number: 1, node: 01MAYG4GADT3SKR5N3C7BAAA76, node_name: a1, zone: a}]
      submitted_at: &submitted 2026-12-28T14:16:12.819Z
      finished_at: &ended 2026-12-28T14:16:12.974Z
      spec: &spec
        image: ecs-demo/busybox:1
        resources: {cpu: 0.25, memory: 256MiB}
        network: none
        timeouts: {pull: 5m, run: 5m}
        retry: {infrastructure: 3}
        delivery: at_least_once
        lease: 10s
        placement: {spread: spread}
        max_output: 64MiB
        retention: 24h
  - title: Send input, set limits and keep a file
    path: /v2/tasks?wait=60s
    body: with_input
    python: |
      result = client.run(
          "ecs-demo/busybox:1",
          ["sh", "-c", "cat >/tmp/copy"],
          stdin="some text",
          outputs=["/tmp/copy"],
          memory="64MiB",
          timeout=10,
          labels={"from": "documentation"},
      )
      print(result.read_file("/tmp/copy"))
    go: |
      limit := api.Duration(10 * time.Second)
      task, err := client.Submit(ctx, api.TaskRequest{
          Image:     "ecs-demo/busybox:1",
          Command:   []string{"sh", "-c", "cat >/tmp/copy"},
          Stdin:     &api.Content{Data: "some text"},
          Outputs:   []string{"/tmp/copy"},
          Resources: api.Resources{Memory: 64 << 20},
          Timeouts:  api.Timeouts{Run: limit},
          Labels:    map[string]string{"from": "documentation"},
      }, api.SubmitOptions{Wait: time.Minute})
      CHECK
      fmt.Println(task.ID, task.Outcome)
    answer:
      id: *task
      state: finished
      outcome: exited
      exit_code: 0
      outputs: {bytes: 2048, entries: 1, truncated: false, sha256: 7c1f0e5a9b3d4c68a2e07f915d3b86c4e1a05f7d92c3b6e84f0a1d57c9e2b364}
      cid: *cid
      attempts: *attempts
      submitted_at: *submitted
      spec:
        image: ecs-demo/busybox:1
        stdin_bytes: 9
        outputs: [/tmp/copy]
        resources: {cpu: 0.25, memory: 64MiB}
        network: none
        timeouts: {queue: 1m, run: 10s}
        retry: {infrastructure: 3}
        delivery: at_least_once
        lease: 10s
        placement: {spread: spread}
        max_output: 64MiB
        labels: {from: documentation}
        retention: 24h

listTasks:
  - path: /v2/tasks?state=finished&limit=10
    go: |
      page, err := client.List(ctx, api.ListOptions{
          States: []string{"finished"},
          Limit:  10,
      })
      CHECK
      for _, task := range page.Tasks {
          fmt.Println(task.ID, task.Outcome)
      }
    answer:
      tasks: [{id: *task, state: finished, outcome: exited, exit_code: 0, cid: *cid, attempts: *attempts, submitted_at: *submitted, spec: *spec}]

getTask:
  - path: /v2/tasks/$TASK_ID?wait=60s
    python: |
      result = client.task(os.environ["TASK_ID"]).wait()
      print(result.outcome, result.text)
    go: |
      task, err := client.Wait(ctx, os.Getenv("TASK_ID"))
      CHECK
      fmt.Println(task.Outcome)
    answer: *finished

cancelTask:
  - path: /v2/tasks/$TASK_ID/cancel?wait=60s
    python: |
      task = client.task(os.environ["TASK_ID"])
      task.cancel()
      print(task.wait().outcome)
    go: |
      task, err := client.Cancel(ctx, os.Getenv("TASK_ID"))
      CHECK
      fmt.Println(task.State)
    answer: {id: *task, state: finished, outcome: cancelled, cid: *cid, attempts: *attempts, submitted_at: *submitted, finished_at: *ended, spec: *spec}

removeTask:
  - path: /v2/tasks/$TASK_ID
    go: |
      removed, err := client.Remove(ctx, os.Getenv("TASK_ID"))
      CHECK
      fmt.Println(removed.FreedBytes)
    answer: {id: *task, freed_bytes: 6}

setDeadline:
  - path: /v2/tasks/$TASK_ID/deadline
    body: two_minutes
    go: |
      task, err := client.SetDeadline(ctx, os.Getenv("TASK_ID"), 2*time.Minute)
      CHECK
      fmt.Println(task.Deadline)
    answer: {id: *task, state: running, deadline: 2026-12-28T14:18:12.974Z, cid: *cid, attempts: *attempts, submitted_at: *submitted, spec: *spec}

getNetwork:
  - path: /v2/tasks/$TASK_ID/network
    go: |
      network, err := client.Sandbox(os.Getenv("TASK_ID")).Network(ctx)
      CHECK
      fmt.Println(network.AllowHosts, network.RefusedHosts)
    answer: {network: hosts, allow_hosts: [], refused_hosts: []}

setNetwork:
  - path: /v2/tasks/$TASK_ID/network
    body: one_site
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      network, err := box.SetAllowedHosts(ctx, []string{"example.com"})
      CHECK
      fmt.Println(network.AllowHosts)
    answer: {network: hosts, allow_hosts: [example.com], refused_hosts: []}

getOutput:
  - path: /v2/tasks/$TASK_ID/output?stream=stdout&follow=true
    curl: |
      curl --fail -u "$ECS_KEY:$ECS_SECRET" \
        "${ECS_ENDPOINT%%,*}/v2/tasks/$TASK_ID/output?stream=stdout&follow=true"
    go: |
      out, err := client.Output(ctx, os.Getenv("TASK_ID"),
          api.Stdout, api.OutputOptions{Follow: true})
      CHECK
      defer out.Close()
      _, err = io.Copy(os.Stdout, out)
      CHECK
    answer: hello

getOutputs:
  - note: 'The task was submitted with `"outputs": ["/tmp/copy"]`.'
    curl: |
      curl --fail -u "$ECS_KEY:$ECS_SECRET" \
        "${ECS_ENDPOINT%%,*}/v2/tasks/$TASK_ID/outputs" \
        -o outputs.tar
    python: |
      result = client.task(os.environ["TASK_ID"]).wait()
      result.download("/tmp/copy", "copy.txt")
    go: |
      files, err := client.Outputs(ctx, os.Getenv("TASK_ID"), 0)
      CHECK
      defer files.Close()
      first, err := tar.NewReader(files).Next()
      CHECK
      fmt.Println(first.Name, first.Size)

sendFiles:
  - note: The task was submitted with `await_files`. The Python client does both steps by itself when files are too large for one request.
    curl: |
      mkdir -p data && echo hello >data/hello.txt
      tar c data | curl -T - -u "$ECS_KEY:$ECS_SECRET" \
        "${ECS_ENDPOINT%%,*}/v2/tasks/$TASK_ID/files"
    python: |
      result = client.run(
          "ecs-demo/busybox:1",
          ["wc", "-c", "/data/random"],
          files={"/data/random": os.urandom(1_000_000)},
      )
      print(result.text)
    go: |
      pack := func(w io.Writer) error {
          archive := tar.NewWriter(w)
          file := tar.Header{Name: "hi.txt", Mode: 0o644, Size: 2}
          if err := archive.WriteHeader(&file); err != nil {
              return err
          }
          if _, err := io.WriteString(archive, "hi"); err != nil {
              return err
          }
          return archive.Close()
      }
      err = client.SendFiles(ctx, os.Getenv("TASK_ID"), pack)
      CHECK
    answer: {id: *task, state: assigned, cid: *cid, attempts: *attempts, submitted_at: *submitted, spec: *spec}

watchTask:
  - curl: |
      curl --no-buffer -u "$ECS_KEY:$ECS_SECRET" \
        "${ECS_ENDPOINT%%,*}/v2/tasks/$TASK_ID/events"
    python: |
      for chunk in client.task(os.environ["TASK_ID"]).follow():
          print(chunk.attempt, chunk.stream, chunk.data)
    go: |
      id := os.Getenv("TASK_ID")
      for event, err := range client.Events(ctx, id, "") {
          CHECK
          if o := event.Output; o != nil {
              fmt.Println(o.Attempt, o.Stream, o.Offset, o.Data)
          } else if s := event.Task.Stdout; s != nil && s.Truncated {
              log.Fatal("the output is truncated")
          }
      }
    answer: |
      id: …
      event: output
      data: {"attempt":1,"stream":"stdout","offset":0,"encoding":"utf-8","data":"hello\n"}

      id: …
      event: state
      data: {…"state":"finished","outcome":"exited","exit_code":0,…}

attachTask:
  - note: Only the Go client speaks this protocol. With curl or Python, follow the output with `GET /v2/tasks/{id}/events`.
    curl: none
    python: none
    go: |
      id := os.Getenv("TASK_ID")
      session := attach.New(client, id, attach.Start{})
      task, err := session.Run(ctx, func(e attach.Event) error {
          if e.Gap != nil || e.Attempt > 1 {
              return fmt.Errorf("output is missing, or starts again")
          }
          _, err := os.Stdout.Write(e.Data)
          return err
      })
      CHECK
      fmt.Println(task.Outcome)
    status: 101

listWebhooks:
  - go: |
      page, err := client.Webhooks(ctx, api.WebhookListOptions{})
      CHECK
      fmt.Println(page.Waiting)
    answer:
      deliveries:
        - owner: &owner 1212c848e9aa68796fd298f46a041392
          event: {type: task.finished, timestamp: *ended, data: {id: *task, outcome: exited, exit_code: 0}}
          expires_at: 2026-12-29T14:16:12.974Z
      waiting: 1

removeWebhooks:
  - go: |
      removed, err := client.RemoveWebhooks(ctx, "")
      CHECK
      fmt.Println(removed)
    answer: {removed: 1}

submitBatch:
  - body: hello
    python: |
      image, names = "ecs-demo/busybox:1", ["Ada", "Grace"]
      for result in client.map(image, ["echo", "hello"], names):
          print(result.text)
    go: |
      request := api.BatchRequest{Task: api.TaskRequest{
          Image:   "ecs-demo/busybox:1",
          Command: []string{"echo", "hello"},
      }}
      items := []api.BatchItem{
          {Args: []string{"Ada"}},
          {Args: []string{"Grace"}},
      }
      batch, err := client.SubmitBatch(ctx, request, items, "")
      CHECK
      fmt.Println(batch.ID)
    status: 202
    answer: &running
      id: &batch 01mayg5c2tq8v1n6xw3hr0e7kd
      state: running
      counts: {items: 2, waiting: 2, running: 0, succeeded: 0, failed: 0, cancelled: 0}
      parallel: 10000
      owner: *owner
      cid: *cid
      submitted_at: *submitted
      spec: *spec

listBatches:
  - go: |
      page, err := client.Batches(ctx, api.BatchListOptions{})
      CHECK
      for _, batch := range page.Batches {
          fmt.Println(batch.ID, batch.State)
      }
    answer: {batches: [*running]}

getBatch:
  - path: /v2/batches/$BATCH_ID?wait=60s
    python: |
      print(client.batch(os.environ["BATCH_ID"]).wait())
    go: |
      id := os.Getenv("BATCH_ID")
      batch, err := client.Batch(ctx, id, time.Minute)
      CHECK
      fmt.Println(batch.State, batch.Counts.Failed)
    answer:
      id: *batch
      state: finished
      counts: {items: 2, waiting: 0, running: 0, succeeded: 2, failed: 0, cancelled: 0}
      parallel: 10000
      owner: *owner
      cid: *cid
      submitted_at: *submitted
      finished_at: *ended
      spec: *spec

getBatchResults:
  - path: /v2/batches/$BATCH_ID/results?wait=60s
    python: |
      batch = client.batch(os.environ["BATCH_ID"])
      for result in batch.results():
          print(result.args, result.outcome, result.text)
    go: |
      id := os.Getenv("BATCH_ID")
      results := client.FollowBatch(ctx, id, api.ResultOptions{})
      for result, err := range results {
          CHECK
          fmt.Println(result.Args, result.Outcome)
      }
    answer:
      results:
        - position: 1
          index: 0
          original_index: 0
          args: [Ada]
          task: *task
          outcome: exited
          exit_code: 0
          stdout: {data: "hello Ada\n", encoding: utf-8, bytes: 10, kept: 10, truncated: false, sha256: 3087df6ef350a06faf4227c0514adcdad923b63f6c90e6e48756e7e0306cc6b6}
      next: 1
      counts: {items: 2, waiting: 0, running: 1, succeeded: 1, failed: 0, cancelled: 0}

sendBatchFiles:
  - note: The batch was submitted with `await_files`, to a cluster with an object store. The Python client does both steps by itself when files are too large for one request.
    curl: |
      mkdir -p data && echo hello >data/hello.txt
      tar c data | curl -T - -u "$ECS_KEY:$ECS_SECRET" \
        "${ECS_ENDPOINT%%,*}/v2/batches/$BATCH_ID/files"
    python: |
      batch = client.submit_batch(
          "ecs-demo/busybox:1",
          ["wc", "/data/random"],
          ["-c", "-l"],
          files={"/data/random": os.urandom(34_000_000)},
      )
      print(batch.id)
    go: |
      pack := func(w io.Writer) error {
          archive := tar.NewWriter(w)
          data := tar.Header{Name: "data/", Mode: 0o755}
          if err := archive.WriteHeader(&data); err != nil {
              return err
          }
          return archive.Close()
      }
      err = client.SendBatchFiles(ctx, os.Getenv("BATCH_ID"), pack)
      CHECK
    answer:
      id: *batch
      state: running
      files_stored: true
      counts: {items: 2, waiting: 2, running: 0, succeeded: 0, failed: 0, cancelled: 0}
      parallel: 10000
      owner: *owner
      cid: *cid
      submitted_at: *submitted
      spec: *spec

removeBatch:
  - path: /v2/batches/$BATCH_ID
    python: |
      client.batch(os.environ["BATCH_ID"]).delete()
    go: |
      err = client.DeleteBatch(ctx, os.Getenv("BATCH_ID"))
      CHECK
    status: 204

sendItemFiles:
  - note: The batch has two items, and was submitted with `item_files` to a cluster with an object store. The Python client does both steps by itself.
    curl: |
      echo first >in && tar cf 0.tar in
      echo second >in && tar cf 1.tar in
      curl -X PUT -F tar=@0.tar -F tar=@1.tar \
        -u "$ECS_KEY:$ECS_SECRET" \
        "${ECS_ENDPOINT%%,*}/v2/batches/$BATCH_ID/item-files?first=0"
    python: |
      batch = client.submit_batch(
          "ecs-demo/busybox:1",
          ["cat", "/in"],
          [ecs.Item(files={"/in": text}) for text in (b"a", b"b")],
      )
      print(batch.id)
    go: |
      pack := func(index int, w io.Writer) error {
          archive := tar.NewWriter(w)
          file := tar.Header{Name: fmt.Sprint("in/", index)}
          if err := archive.WriteHeader(&file); err != nil {
              return err
          }
          return archive.Close()
      }
      id := os.Getenv("BATCH_ID")
      err = client.SendItemFiles(ctx, id, 0, 2, pack)
      CHECK
    answer:
      id: *batch
      state: running
      item_files: true
      item_files_stored: 2
      counts: {items: 2, waiting: 2, running: 0, succeeded: 0, failed: 0, cancelled: 0}
      parallel: 10000
      owner: *owner
      cid: *cid
      submitted_at: *submitted
      spec: *spec

updateBatch:
  - path: /v2/batches/$BATCH_ID/update
    body: slower
    python: |
      client.batch(os.environ["BATCH_ID"]).update(parallel=2, rate=0.5)
    go: |
      change := api.BatchUpdate{Parallel: 2, Rate: new(0.5)}
      batch, err := client.UpdateBatch(ctx, os.Getenv("BATCH_ID"), change)
      CHECK
      fmt.Println(batch.Rate)
    answer:
      id: *batch
      state: running
      counts: {items: 2, waiting: 1, running: 1, succeeded: 0, failed: 0, cancelled: 0}
      parallel: 2
      rate: 0.5
      owner: *owner
      cid: *cid
      submitted_at: *submitted
      spec: *spec

cancelBatch:
  - path: /v2/batches/$BATCH_ID/cancel
    python: |
      client.batch(os.environ["BATCH_ID"]).cancel()
    go: |
      batch, err := client.CancelBatch(ctx, os.Getenv("BATCH_ID"))
      CHECK
      fmt.Println(batch.State)
    answer:
      id: *batch
      state: running
      cancelled: true
      counts: {items: 2, waiting: 0, running: 1, succeeded: 0, failed: 0, cancelled: 1}
      parallel: 10000
      owner: *owner
      cid: *cid
      submitted_at: *submitted
      spec: *spec

retryBatch:
  - path: /v2/batches/$BATCH_ID/retry
    python: |
      again = client.batch(os.environ["BATCH_ID"]).retry()
      print(again.id)
    go: |
      id := os.Getenv("BATCH_ID")
      again, err := client.RetryBatch(ctx, id, "")
      CHECK
      fmt.Println(again.ID)
    status: 202
    answer:
      id: 01mayg6f9b4zs7d2pk5jc8m1vh
      retry_of: *batch
      state: running
      counts: {items: 1, waiting: 1, running: 0, succeeded: 0, failed: 0, cancelled: 0}
      parallel: 10000
      owner: *owner
      cid: *cid
      submitted_at: *submitted
      spec: *spec

setSchedule:
  - path: /v2/schedules/nightly
    body: nightly
    go: |
      var request api.ScheduleRequest
      request.Name = "nightly"
      request.Cron, request.TimeZone = "0 3 * * *", "Europe/Berlin"
      request.Task = api.TaskRequest{
          Image:   "ecs-demo/busybox:1",
          Command: []string{"date"},
      }
      schedule, err := client.ScheduleTask(ctx, request)
      CHECK
      fmt.Println(schedule.Next[0])
    answer: &schedule
      name: nightly
      owner: *owner
      cron: '0 3 * * *'
      time_zone: Europe/Berlin
      next: ['2026-12-29T03:00:00+01:00']
      runs: []
      items: 1
      updated_at: *submitted
      spec: *spec

listSchedules:
  - go: |
      page, err := client.Schedules(ctx, api.ScheduleListOptions{})
      CHECK
      for _, schedule := range page.Schedules {
          fmt.Println(schedule.Name, schedule.Next)
      }
    answer: {schedules: [*schedule]}

getSchedule:
  - path: /v2/schedules/$SCHEDULE
    go: |
      ref := api.ScheduleRef{Name: os.Getenv("SCHEDULE")}
      schedule, err := client.Schedule(ctx, ref)
      CHECK
      fmt.Println(schedule.Paused, schedule.Next)
    answer: *schedule

getScheduleInput:
  - path: /v2/schedules/$SCHEDULE/input
    go: |
      page, err := client.ScheduleInput(ctx, os.Getenv("SCHEDULE"), "")
      CHECK
      fmt.Println(len(page.Items), page.Next)
    answer: {items: [{}]}

getScheduleFiles:
  - path: /v2/schedules/$SCHEDULE/files
    save: files.tar
    go: |
      files, err := client.ScheduleFiles(ctx, os.Getenv("SCHEDULE"), 0)
      CHECK
      defer files.Close()
      first, err := tar.NewReader(files).Next()
      CHECK
      fmt.Println(first.Name, first.Size)

pauseSchedule:
  - path: /v2/schedules/$SCHEDULE/pause
    go: |
      ref := api.ScheduleRef{Name: os.Getenv("SCHEDULE")}
      schedule, err := client.PauseSchedule(ctx, ref)
      CHECK
      fmt.Println(schedule.Paused, schedule.Next)
    answer: {name: nightly, owner: *owner, cron: '0 3 * * *', time_zone: Europe/Berlin, paused: true, next: [], runs: [], items: 1, updated_at: *submitted, spec: *spec}

resumeSchedule:
  - path: /v2/schedules/$SCHEDULE/resume
    go: |
      ref := api.ScheduleRef{Name: os.Getenv("SCHEDULE")}
      schedule, err := client.ResumeSchedule(ctx, ref)
      CHECK
      fmt.Println(schedule.Paused, schedule.Next)
    answer: *schedule

startSchedule:
  - path: /v2/schedules/$SCHEDULE/start
    go: |
      batch, err := client.StartSchedule(ctx, os.Getenv("SCHEDULE"), "")
      CHECK
      fmt.Println(batch.ID)
    status: 202
    answer: *running

adoptSchedule:
  - path: /v2/schedules/$SCHEDULE/adopt
    body: plain
    go: |
      schedule, err := client.AdoptSchedule(ctx, os.Getenv("SCHEDULE"),
          api.ScheduleAdoption{})
      CHECK
      fmt.Println(schedule.Next, schedule.Warning)
    answer: *schedule

removeSchedule:
  - path: /v2/schedules/$SCHEDULE
    go: |
      ref := api.ScheduleRef{Name: os.Getenv("SCHEDULE")}
      err = client.DeleteSchedule(ctx, ref)
      CHECK
    status: 204
