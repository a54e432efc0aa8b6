# Examples of the calls for logins. The type recipe in ../examples.go explains the fields.

logIn:
  - note: '`ID_TOKEN` holds a token, for example from `gcloud auth print-identity-token`.'
    curl: |
      jq -n '{token: env.ID_TOKEN}' | curl "${ECS_ENDPOINT%%,*}/v2/login" \
        -H 'Content-Type: application/json' -d @-
    python: |
      with ecs.login(os.environ["ECS_ENDPOINT"], os.environ["ID_TOKEN"]) as logged_in:
          print(logged_in.identity().owner)
    go: |
      got, err := client.LogIn(ctx, api.CredentialRequest{Token: os.Getenv("ID_TOKEN")})
      CHECK
      fmt.Println(got.Key, got.Secret)
    answer:
      key: &person 3f9a1c2e7b5d8046~maria@example.com
      secret: tqk3m0.9d2f41c7…
      expires_at: 2027-01-08T10:00:00Z
      person: maria@example.com
      rule: staff
      team: research
      role: run

setAccessRule:
  - path: /v2/access/rules/staff
    body: staff
    go: |
      rule, err := client.SetAccessRule(ctx, "staff", api.AccessTerms{
          Issuer:   "https://id.example.com",
          Audience: "ecs",
          Domain:   "example.com",
          Team:     "research",
          Role:     "run",
      }, false)
      CHECK
      fmt.Println(rule.Key)
    answer: &rule
      name: staff
      key: 3f9a1c2e7b5d8046
      issuer: https://id.example.com
      audience: ecs
      domain: example.com
      person_claim: email
      team: research
      role: run
      life: 1h

listAccess:
  - go: |
      all, err := client.Access(ctx)
      CHECK
      for _, p := range all.People {
          fmt.Println(p.Person, p.Schedules)
      }
    answer:
      rules: [*rule]
      people: [{person: maria@example.com, key: *person, rule: staff, team: research, tasks: 2, batches: 0, schedules: [prices]}]
      blocks: []

blockPerson:
  - body: maria
    go: |
      _, err = client.BlockPerson(ctx, api.BlockRequest{Person: "maria@example.com"})
      CHECK
    answer: {person: maria@example.com, blocked_at: 2027-01-08T09:30:00Z, blocked_by: 1212c848e9aa68796fd298f46a041392}

unblockPerson:
  - path: /v2/access/blocks?person=maria@example.com
    go: |
      err = client.UnblockPerson(ctx, "maria@example.com")
      CHECK
    status: 204
