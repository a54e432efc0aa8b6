getIdentity:
  - go: |
      identity, err := client.Identity(ctx, "")
      CHECK
      fmt.Println(identity.Subject)
    answer:
      issuer: https://ecs.example.com
      owner: team:search
      subject: spiffe://01jh2v6x0c8m4k7q9r3t5w1y2z/team/search
      keys:
        - state: signing
          jwk: &key
            kty: EC
            alg: ES256
            use: sig
            kid: cn-I_WNMClehiVp51i_0VpOENW1upEerA8sEam5hn-s
            crv: P-256
            x: MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4
            y: 4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM

rotateSigningKey:
  - body: begin
    go: |
      identity, err := client.RotateSigningKey(ctx, api.RotationBegin)
      CHECK
      fmt.Println(len(identity.Keys))
    answer:
      issuer: https://ecs.example.com
      owner: 4f1d09c2b7e6a583
      subject: spiffe://01jh2v6x0c8m4k7q9r3t5w1y2z/key/4f1d09c2b7e6a583
      keys:
        - {state: signing, jwk: *key}
        - state: next
          jwk:
            kty: EC
            alg: ES256
            use: sig
            kid: oKIywvGUpTVTyxMQ3bwIIeQUudfr_CkLMjCE19ECD-U
            crv: P-256
            x: f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU
            y: x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0

getOpenIDConfiguration:
  - answer:
      issuer: https://ecs.example.com
      jwks_uri: https://ecs.example.com/.well-known/jwks.json
      response_types_supported: [id_token]
      subject_types_supported: [public]
      id_token_signing_alg_values_supported: [ES256]
      claims_supported: [iss, sub, aud, iat, nbf, exp, jti, task_id, attempt, batch_id]

getJWKS:
  - answer: {keys: [*key]}
