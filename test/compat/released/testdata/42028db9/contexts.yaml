current: dev
contexts:
    colleague:
        endpoints: ['http://127.0.0.1:8600']
        key: 5dd05d6a0b7bad33349100c7eda2496f
        secret: b75d1b49b1a58429dc624840befb426a
    crawler:
        endpoints: ['http://127.0.0.1:8600']
        key: a1dfb59e0aca8f7b92c4e35ab09e2a9f
        secret: 1e8e2d8c6559777ccce35185ff194fde
    dev:
        endpoints: ['http://127.0.0.1:8600', 'http://127.0.0.1:8601', 'http://127.0.0.1:8602']
        key: 26f7afc2316859eb69040c826f5274ce
        secret: 9e2b873e2ddc09f44e490d528f633dfb
        dir: /tmp/rel/dev
    operator:
        endpoints: ['http://127.0.0.1:8600']
        key: bb1d2cf7cdf66cd53655f001e65d7005
        secret: 4faa4dad3f23e360330ea978be308d3b
    revoked:
        endpoints: ['http://127.0.0.1:8600']
        key: e1f37bb64edacf90df2903a495ac6dcc
        secret: 10c79aa95968f4752d46a210d0fd263a
    saver:
        endpoints: ['http://127.0.0.1:8600']
        key: dab0549636a24e12ab181dea4c471acd
        secret: 0e546da2e3b37308e0090bc565ba4da9
