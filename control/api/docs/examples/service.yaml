# Examples of the calls for keys, the service and API v1. The type recipe in ../examples.go explains the fields.

makeKey:
  - body: crawler
    go: |
      made, err := client.MakeKey(ctx, api.KeyRequest{
          Name:  "crawler",
          Role:  "run",
          Rate:  new(50),
          Quota: new(1000),
      })
      CHECK
      fmt.Println(made.ID, made.Secret)
    status: 201
    answer:
      id: &key 189d9b47c2b77e4f27d91483b35551d9
      secret: c5d9b2c0…
      name: crawler
      role: run
      rate: 50
      quota: 1000
      created_at: &now 2026-12-28T14:16:13.108Z
      created_by: &admin 1212c848e9aa68796fd298f46a041392

listKeys:
  - go: |
      keys, err := client.Keys(ctx)
      CHECK
      for _, k := range keys {
          fmt.Println(k.ID, k.Name, k.Role)
      }
    answer: {keys: [{id: *key, name: crawler, role: run, created_at: *now, created_by: *admin}]}

updateKey:
  - path: /v2/keys/$KEY_ID
    body: smaller
    go: |
      id := os.Getenv("KEY_ID")
      _, err = client.UpdateKey(ctx, id, api.KeyChange{
          "max_running": 20,
          "max_memory":  "16GiB",
          "max_run":     nil,
      })
      CHECK
    answer: {id: *key, name: crawler, role: run, max_running: 20, max_memory: 16GiB, created_at: *now}

getKey:
  - path: /v2/keys/$KEY_ID
    go: |
      found, err := client.Key(ctx, os.Getenv("KEY_ID"))
      CHECK
      fmt.Println(found.Name, found.Role)
    answer: {id: *key, name: crawler, role: run, created_at: *now}

rotateKey:
  - path: /v2/keys/$KEY_ID/rotate
    body: overlap
    go: |
      rotation := api.KeyRotation{Overlap: api.Duration(time.Hour)}
      rotated, err := client.RotateKey(ctx, os.Getenv("KEY_ID"), rotation)
      CHECK
      fmt.Println(rotated.Secret)
    answer: {id: *key, name: crawler, role: run, secret: 5d1f0c7e9b3a48e2a6c4f08d17b9e352, created_at: *now, rotated_at: *now, rotated_by: *admin, overlap_until: 2026-12-30T10:02:41.550Z}

getKeyDependents:
  - path: /v2/keys/$KEY_ID/dependents
    go: |
      dependents, err := client.KeyDependents(ctx, os.Getenv("KEY_ID"))
      CHECK
      fmt.Println(dependents.Work.Tasks, dependents.Schedules)
    answer: {work: {tasks: 2, batches: 0, webhooks: 0}}

revokeKey:
  - path: /v2/keys/$KEY_ID
    go: |
      revoked, err := client.RevokeKey(ctx, os.Getenv("KEY_ID"))
      CHECK
      fmt.Println(revoked.RevokedAt)
    answer: {id: *key, name: crawler, role: run, created_at: *now, revoked_at: 2026-12-30T09:02:41.550Z, revoked_by: *admin}

findLogs:
  - note: '`CID` is the field `cid` of a task or of an error.'
    path: /v2/logs?cid=$CID
    go: |
      found, err := client.Logs(ctx, os.Getenv("CID"), 100)
      CHECK
      for _, line := range found.Lines {
          fmt.Println(string(line))
      }
    answer:
      cid: &cid 01mayg4hrh5w0c7tq2e9zk3b6d
      lines:
        - {time: *now, level: INFO, msg: task ended, daemon: ecs-control, node: 01MAYG4GADT3SKR5N3C5TTRVAM, task: 01mayg4hrjhfs3g8jmj474n5s3, cid: *cid}
      truncated: false
      asked: 6
      silent: []

getMetrics:
  - answer: |
      …
      # TYPE ecs_agents gauge
      ecs_agents{status="draining"} …
      ecs_agents{status="lost"} …
      ecs_agents{status="ready"} …

getDescription:
  - answer: |
      openapi: 3.1.0
      info:
        title: ECS, the Ephemeral Container Service
      …

getDocumentation:
  - answer: |
      <!doctype html>
      …

getIndex:
  - answer: {version: dev, documentation: /docs, openapi: /openapi.yaml, dashboard: /ui/}

runTaskV11: &run
  - {body: hello, status: 201, answer: {exitCode: 0, stdout: aGVsbG8K, stderr: ''}}
runTaskV10: *run

getVersionV11:
  - answer: {version: dev, links: {self: {href: 'https://ecs.example.com/v1.1/_version'}}}
getVersionV10:
  - answer: {version: dev, links: {self: {href: 'https://ecs.example.com/v1.0/_version'}}}

doNothingV11:
  - answer: {links: {self: {href: 'https://ecs.example.com/v1.1/_noop'}}}
doNothingV10:
  - answer: {links: {self: {href: 'https://ecs.example.com/v1.0/_noop'}}}

getHealthV11:
  - answer: {status: green, details: {}, links: {self: {href: 'https://ecs.example.com/v1.1/_health'}}}
getHealthV10:
  - answer: {status: green, details: {}, links: {self: {href: 'https://ecs.example.com/v1.0/_health'}}}

getOverview:
  - go: |
      overview, err := client.Overview(ctx, "")
      CHECK
      fmt.Println(overview.Running, overview.Hour.Failed)
    answer:
      time: 2026-12-28T14:16:12.671Z
      has_leader: true
      minutes: [{start: 2026-12-28T13:17:00Z, succeeded: 98, failed: 0, cancelled: 0, reserved: {cpu: 4, memory: 4GiB}, used: {cpu: 2.5, memory: 1GiB}}]
      hour: {start: 2026-12-28T13:17:00Z, succeeded: 6120, failed: 0, cancelled: 2, reserved: {cpu: 5, memory: 5GiB}, used: {cpu: 3, memory: 2GiB}}
      waiting: 0
      running: 0
      reserved: {cpu: 0, memory: '0'}
      running_tasks: []
      failed_tasks: []
      batches: []

createDashboardLink:
  - status: 201
    go: |
      address, err := client.DashboardURL(ctx)
      CHECK
      fmt.Println(address)
    answer: {path: '/ui/sign-in?link=5XQ7KD2MJW4TZB6HCN3RVFYALP', expires_at: 2026-12-28T14:17:12.671Z}
