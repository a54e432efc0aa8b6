current: dev
contexts:
    colleague:
        endpoints: ['http://127.0.0.1:8600']
        key: 45d752c6e30862733161f696bffe425a
        secret: fe0a5abd19a0105a3c324709580a3d49
    confined:
        endpoints: ['http://127.0.0.1:8600']
        key: 9a2c86096137df82f5fd4801f703c520
        secret: c9b35cbf6fd0db3dbb02d858327075ce
    crawler:
        endpoints: ['http://127.0.0.1:8600']
        key: b080a17d4b3bf244ab4f70f031f50b06
        secret: c1a026777901e2350fd9e71a70d606f4
    dev:
        endpoints: ['http://127.0.0.1:8600', 'http://127.0.0.1:8601', 'http://127.0.0.1:8602']
        key: 880092667f4a66a0e77ac546850ef75e
        secret: 6292d5c6c80fef567b85305992e1be45
        dir: /tmp/ecs-record/dev
    expired:
        endpoints: ['http://127.0.0.1:8600']
        key: e9f99730bb9aa85ad6f233e2071c432a
        secret: b76fa01c9c06d8591d16021a1912facf
    expiring:
        endpoints: ['http://127.0.0.1:8600']
        key: 49c69e9e56c2b754277f8f5ee41f473e
        secret: b706345865cb57b0d15f914737976725
    isolated:
        endpoints: ['http://127.0.0.1:8600']
        key: db036a7ced4e89c21063059d380696bb
        secret: 128eff544771972d06cb139db7a39d16
    listed:
        endpoints: ['http://127.0.0.1:8600']
        key: 519cbf539fed67c1845e3c34d8ecf6ed
        secret: 92c98ecd42d2457d09064040436ae64b
    maria:
        endpoints: ['http://127.0.0.1:8600']
        key: 1fd014b7b7381457~maria@example.com
        secret: tre5ol.5787da66d014d8f85cdec0fc582209aa
        login:
            from: env:ID_TOKEN
            rule: staff
            person: maria@example.com
            renew_at: 2027-01-09T20:44:45Z
            expires_at: 2027-01-09T21:14:45Z
    operator:
        endpoints: ['http://127.0.0.1:8600']
        key: efa69f7b36801d294f1eee9d4e0d6513
        secret: 01a90070027d8bee6dcb503db504507a
    overlapping:
        endpoints: ['http://127.0.0.1:8600']
        key: 7516000def441ce794c2f121bd49442f
        secret: 61948fb59c6952280982785638fc3bfa
    reader:
        endpoints: ['http://127.0.0.1:8600']
        key: f7e0a7c881d96193d1ea93b5902b1e3d
        secret: 80c37922bd5924dbf3e36aa2f031fd8c
    replaced:
        endpoints: ['http://127.0.0.1:8600']
        key: 7516000def441ce794c2f121bd49442f
        secret: 3495447cd3e8ed68f988a22b7cbab7bf
    revoked:
        endpoints: ['http://127.0.0.1:8600']
        key: ff8726911e9dcec40160eb66cbb4dffb
        secret: c768b460eddebfdfcaf5b982396bcf60
    rotated:
        endpoints: ['http://127.0.0.1:8600']
        key: 7516000def441ce794c2f121bd49442f
        secret: 2161bff4a1813aeec2abde9bbbc620f9
    saver:
        endpoints: ['http://127.0.0.1:8600']
        key: 12bddd0b0bb9b505f9b7fb8ba80b3d36
        secret: c6e0b5275f2e9e1916ddfde71c9d6d44
