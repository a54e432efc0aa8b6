runCommand:
  - note: The task was submitted with `idle` or `exec`.
    path: /v2/tasks/$TASK_ID/exec?wait=60s
    body: hello
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      print(box.run(["echo", "hello"]).text)
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      done, err := box.Run(ctx, api.ExecRequest{
          Command: []string{"echo", "hello"},
      })
      CHECK
      stdout, err := done.Stdout.Whole()
      CHECK
      fmt.Print(*done.ExitCode, " ", string(stdout))
    answer: &greeter
      name: greeter
      pid: 14
      state: finished
      started_at: &began 2026-12-28T14:16:12.971Z
      finished_at: &ended 2026-12-28T14:16:12.974Z
      exit_code: 0
      stdout: {bytes: 6, offset: 0, truncated: false, encoding: utf-8, data: "hello\n"}
      stderr: &silent {bytes: 0, offset: 0, truncated: false, encoding: utf-8, data: ""}

listCommands:
  - path: /v2/tasks/$TASK_ID/exec
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      print([command.name for command in box.commands()])
    go: |
      running, err := client.Sandbox(os.Getenv("TASK_ID")).Commands(ctx)
      CHECK
      for _, command := range running {
          fmt.Println(command.Name, command.Command)
      }
    answer:
      commands:
        - {name: shell, pid: 15, command: [sh], tty: true, state: running, started_at: *began, stdout: *silent, stderr: *silent}

getCommand:
  - path: /v2/tasks/$TASK_ID/exec/greeter?wait=60s
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      print(box.command("greeter").wait().text)
    go: |
      done, err := client.Sandbox(os.Getenv("TASK_ID")).Wait(ctx, "greeter")
      CHECK
      stdout, err := done.Stdout.Whole()
      CHECK
      fmt.Print(string(stdout))
    answer: *greeter

followCommand:
  - path: /v2/tasks/$TASK_ID/exec/greeter/output
    curl: |
      curl --fail --no-buffer -u "$ECS_KEY:$ECS_SECRET" \
        "${ECS_ENDPOINT%%,*}/v2/tasks/$TASK_ID/exec/greeter/output"
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      for chunk in box.command("greeter").follow():
          print(chunk.stream, chunk.data)
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      done, err := box.Follow(ctx, "greeter", os.Stdout, os.Stderr)
      CHECK
      fmt.Println(*done.ExitCode)
    answer: |
      {"stream":"stdout","offset":0,"encoding":"utf-8","data":"hello\n"}
      {"exit":{"name":"greeter",…"exit_code":0,…}}

sendInput:
  - note: The command `shell` was started with `open_stdin`.
    curl: |
      echo ls | curl --data-binary @- -u "$ECS_KEY:$ECS_SECRET" \
        "${ECS_ENDPOINT%%,*}/v2/tasks/$TASK_ID/exec/shell/input?offset=0"
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      box.command("shell").write("ls\n")
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      err = box.Input(ctx, "shell", 0, []byte("ls\n"), false)
      CHECK
    answer: {taken: 3}

signalCommand:
  - path: /v2/tasks/$TASK_ID/exec/shell/signal
    body: term
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      box.command("shell").signal("TERM")
    go: |
      err = client.Sandbox(os.Getenv("TASK_ID")).Signal(ctx, "shell", "TERM")
      CHECK
    status: 204

resizeCommand:
  - path: /v2/tasks/$TASK_ID/exec/shell/resize
    body: wide
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      box.command("shell").resize(40, 132)
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      err = box.Resize(ctx, "shell", api.TerminalSize{Rows: 40, Cols: 132})
      CHECK
    status: 204

listProcesses:
  - path: /v2/tasks/$TASK_ID/processes
    python: |
      for process in client.find_sandbox(os.environ["TASK_ID"]).processes():
          print(process.pid, process.command)
    go: |
      all, err := client.Sandbox(os.Getenv("TASK_ID")).Processes(ctx)
      CHECK
      for _, process := range all {
          fmt.Println(process.PID, process.Command)
      }
    answer:
      processes:
        - {pid: 15, parent: 1, group: 15, uid: 0, state: S, threads: 1, memory_bytes: 1179648, command: [sh]}

signalProcess:
  - path: /v2/tasks/$TASK_ID/processes/-1/signal
    body: term
    python: |
      client.find_sandbox(os.environ["TASK_ID"]).signal_process("all", "TERM")
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      err = box.SignalProcess(ctx, api.AllProcesses, "TERM")
      CHECK
    status: 204

readFile:
  - path: /v2/tasks/$TASK_ID/file?path=/tmp/data/hello.txt
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      print(box.read_file("/tmp/data/hello.txt"))
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      file, err := box.ReadFile(ctx, "/tmp/data/hello.txt")
      CHECK
      defer file.Close()
      _, err = io.Copy(os.Stdout, file)
      CHECK
    answer: hello

writeFile:
  - curl: |
      echo hello | curl -T - -u "$ECS_KEY:$ECS_SECRET" \
        "${ECS_ENDPOINT%%,*}/v2/tasks/$TASK_ID/file?path=/tmp/data/hello.txt"
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      box.write_file("/tmp/data/hello.txt", "hello\n")
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      err = box.WriteFile(ctx, "/tmp/data/hello.txt", []byte("hello\n"))
      CHECK
    answer: &file {path: /tmp/data/hello.txt, type: file, size: 6, mode: "0644", owner: root, group: root, modified_at: *ended}

removeFile:
  - path: /v2/tasks/$TASK_ID/file?path=/tmp/data
    python: |
      client.find_sandbox(os.environ["TASK_ID"]).remove("/tmp/data")
    go: |
      err = client.Sandbox(os.Getenv("TASK_ID")).Remove(ctx, "/tmp/data")
      CHECK
    status: 204

statFile:
  - path: /v2/tasks/$TASK_ID/stat?path=/tmp/data/hello.txt
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      print(box.stat("/tmp/data/hello.txt").size)
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      file, err := box.Stat(ctx, "/tmp/data/hello.txt")
      CHECK
      fmt.Println(file.Size)
    answer: *file

listDirectory:
  - path: /v2/tasks/$TASK_ID/directory?path=/tmp/data
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      print([file.name for file in box.list_files("/tmp/data")])
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      files, err := box.ReadDir(ctx, "/tmp/data")
      CHECK
      for _, file := range files {
          fmt.Println(file.Path)
      }
    answer: {entries: [*file]}

packFiles:
  - path: /v2/tasks/$TASK_ID/archive?path=/tmp/data
    save: data.tar
    python: |
      client.find_sandbox(os.environ["TASK_ID"]).download("/tmp/data", "data")
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      packed, err := box.Pack(ctx, "/tmp/data", false)
      CHECK
      defer packed.Close()
      first, err := tar.NewReader(packed).Next()
      CHECK
      fmt.Println(first.Name)

unpackFiles:
  - curl: |
      mkdir -p src && echo hello >src/hello.txt
      tar c src | curl -T - -u "$ECS_KEY:$ECS_SECRET" \
        "${ECS_ENDPOINT%%,*}/v2/tasks/$TASK_ID/archive?path=/tmp"
    python: |
      os.mkdir("src")
      pathlib.Path("src/hello.txt").write_text("hello\n")
      client.find_sandbox(os.environ["TASK_ID"]).upload("src", "/tmp/src")
    go: |
      pack := func(w io.Writer) error {
          archive := tar.NewWriter(w)
          if err := archive.AddFS(os.DirFS(".")); err != nil {
              return err
          }
          return archive.Close()
      }
      err = client.Sandbox(os.Getenv("TASK_ID")).Unpack(ctx, "/tmp/src", pack)
      CHECK
    status: 204

linkPort:
  - path: /v2/tasks/$TASK_ID/ports/8000/link
    body: day
    python: none
    go: |
      link, err := client.Sandbox(os.Getenv("TASK_ID")).Link(ctx, 8000, 24*time.Hour)
      CHECK
      fmt.Println(link.URL)
    status: 200
    answer:
      url: https://8000-01j9z3k8m2q4r6s8t0v2w4x6y8.example.net/.ecs/a2V5.tqk3c0.5d41402abc4b2a76b9719d911017c592/
      address: https://8000-01j9z3k8m2q4r6s8t0v2w4x6y8.example.net
      expires_at: '2026-10-02T12:00:00Z'
      public: false

revokeLinks:
  - path: /v2/tasks/$TASK_ID/links
    python: none
    go: |
      err = client.Sandbox(os.Getenv("TASK_ID")).RevokeLinks(ctx)
      CHECK
    status: 204

connectPort:
  - note: Only the Go client speaks this protocol. For other programs, `ecsctl forward` offers the port on the local machine.
    curl: none
    python: none
    go: |
      port, err := attach.Dial(ctx, client, os.Getenv("TASK_ID"), 8000)
      CHECK
      defer port.Close()
      _, err = io.WriteString(port, "GET /hello.txt HTTP/1.0\r\n\r\n")
      CHECK
      _, err = io.Copy(os.Stdout, port)
      CHECK
    status: 101
