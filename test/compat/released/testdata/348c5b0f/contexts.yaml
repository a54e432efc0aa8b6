current: dev
contexts:
    colleague:
        endpoints: ['http://127.0.0.1:8600']
        key: 8ee52d2b75943f1b4e97baf546aefdc1
        secret: 586d598754225d4b39e50fbc8739331c
    crawler:
        endpoints: ['http://127.0.0.1:8600']
        key: aa7948f86935ff7187a287ae5fb0cde7
        secret: c3cf85519e6c85ac98edacba9766e983
    dev:
        endpoints: ['http://127.0.0.1:8600', 'http://127.0.0.1:8601', 'http://127.0.0.1:8602']
        key: 5a33a6db21ad0127ae9218c573c56850
        secret: 0020e20f662292ea366697608c6cc875
        dir: /tmp/ecs-record/dev
    listed:
        endpoints: ['http://127.0.0.1:8600']
        key: a2a63baa2d7ee90edd57ee81a6cc5f03
        secret: 44d81dccc2b76ee37ed0ba79887a48d9
    operator:
        endpoints: ['http://127.0.0.1:8600']
        key: 26f5bc0867a284bea736154d83af9cd3
        secret: 5ff3432d31b8eedd20a55352e553a129
    revoked:
        endpoints: ['http://127.0.0.1:8600']
        key: 1731b074e048cfc956f59b037da7bc42
        secret: 8770d000515a99aed49be43e598ecff3
    saver:
        endpoints: ['http://127.0.0.1:8600']
        key: 2e6934bc6a355fcba9b367843db86b8f
        secret: b64fc238625742cfa7ad3fd4f2cbf80d
