setSecret:
  - path: /v2/secrets/API_TOKEN
    body: header
    go: |
      request := api.SecretRequest{Value: "its-token", Hosts: []string{"api.example.com"}, Header: "Authorization: Bearer {}"}
      stored, err := client.SetSecret(ctx, "API_TOKEN", request)
      CHECK
      fmt.Println(stored.Name)
    answer: &secret
      name: API_TOKEN
      owner: team:search
      hosts: [api.example.com]
      header: 'Authorization: Bearer {}'
      version: 1
      created_at: &created 2026-12-28T14:16:12.971Z
      updated_at: *created
      updated_by: 4f1d09c2b7e6a583

listSecrets:
  - go: |
      list, err := client.Secrets(ctx, "")
      CHECK
      fmt.Println(len(list.Secrets))
    answer: {secrets: [*secret]}

removeSecret:
  - path: /v2/secrets/API_TOKEN
    go: |
      err = client.RemoveSecret(ctx, "API_TOKEN", "")
      CHECK
    status: 204
