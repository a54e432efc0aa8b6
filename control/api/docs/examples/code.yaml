runCode:
  - note: The task was submitted with `idle` or `exec`, and its image has Python.
    path: /v2/tasks/$TASK_ID/code
    body: product
    python: |
      box = client.find_sandbox(os.environ["TASK_ID"])
      print(box.run_code("x = 6; x * 7").text)
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      result, err := box.RunCode(ctx, api.CodeRequest{Code: "x = 6; x * 7"})
      CHECK
      fmt.Println(result.Results[0].Data["text/plain"])
    answer:
      stdout: ""
      stderr: ""
      results:
        - {data: {text/plain: "42"}, main: true}
      execution_count: 1
      truncated: false
      timed_out: false

removeCodeContext:
  - path: /v2/tasks/$TASK_ID/code/python
    python: |
      client.find_sandbox(os.environ["TASK_ID"]).remove_code_context("python")
    go: |
      box := client.Sandbox(os.Getenv("TASK_ID"))
      err = box.RemoveCodeContext(ctx, "python")
      CHECK
    status: 204
