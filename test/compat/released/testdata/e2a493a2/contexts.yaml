current: dev
contexts:
    colleague:
        endpoints: ['http://127.0.0.1:8600']
        key: ba4de361ac896b7e46f6fcf0455f5014
        secret: dcdf7789fa0954791708fb2cb58ce0b8
    crawler:
        endpoints: ['http://127.0.0.1:8600']
        key: 527bf54e37a588b425fa2c4a638e3c45
        secret: 9d218086adebb64538a2a43a07699e30
    dev:
        endpoints: ['http://127.0.0.1:8600', 'http://127.0.0.1:8601', 'http://127.0.0.1:8602']
        key: 8396f90aa95fdb6196f9efc8af127c6c
        secret: 40cc4c5508d7afa7ba25bbf52a228dfb
        dir: /tmp/rel/dev
    listed:
        endpoints: ['http://127.0.0.1:8600']
        key: 63fd941d9baf9fb871dc3bd66794eed6
        secret: c0da670e132cd4c60e5c38525fd7a13b
    operator:
        endpoints: ['http://127.0.0.1:8600']
        key: ceb542d5801b13ac104efd3aec2346fe
        secret: 894b0d3fb4d4fca1c776e527ebe2f556
    revoked:
        endpoints: ['http://127.0.0.1:8600']
        key: 49704c478939ddf9de3a8a5b29e18bcc
        secret: 0130d897bf544569495920db6e0ce99c
    saver:
        endpoints: ['http://127.0.0.1:8600']
        key: 60ee44dc01596c24639ba0c42637d49f
        secret: cb66135d8073929c296999813cd90981
