current: dev
contexts:
    colleague:
        endpoints: ['http://127.0.0.1:8600']
        key: 1860f7370622dd6130925213efe1b4f3
        secret: 1f987983bb3af962d6fb494f42feca34
    crawler:
        endpoints: ['http://127.0.0.1:8600']
        key: 64d050d6652f419d02149eca0368ea56
        secret: 1fa8355fc3387f01ade3c10264453037
    dev:
        endpoints: ['http://127.0.0.1:8600', 'http://127.0.0.1:8601', 'http://127.0.0.1:8602']
        key: 03c2b5da8d21b7f0a27364377aac45c6
        secret: 4f5e4fece6b197c460785e1523611b37
        dir: /tmp/rel/dev
    operator:
        endpoints: ['http://127.0.0.1:8600']
        key: 1fe28bbd8bd00b74f25c3078198173c1
        secret: 52d4a42422ca6ec90a86b332baab8035
    revoked:
        endpoints: ['http://127.0.0.1:8600']
        key: ca3b80b7f36edb252f4e9d990987c3d7
        secret: 7b99787ea6863bd0a252955cde2fa194
    saver:
        endpoints: ['http://127.0.0.1:8600']
        key: bc77980ca24ba207c09ab43964bedbf0
        secret: 6e95e5b55dd06eafc7554d3ed441e424
