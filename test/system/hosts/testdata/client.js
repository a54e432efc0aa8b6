// Makes HTTPS requests without any setting for certificates. The first argument names one of the functions.
const http2 = require('node:http2');

function openStream(url, headers) {
  const session = http2.connect(new URL(url).origin);
  return session.request({':path': new URL(url).pathname, ...headers}).on('close', () => session.close());
}

const functions = {
  async fetch(url) {
    process.stdout.write(await (await fetch(url)).text());
  },

  http2(url) {
    openStream(url, {}).pipe(process.stdout);
  },

  // Asks for the second line only when the first has arrived.
  async events(base) {
    const response = await fetch(base + '/events', {method: 'POST', body: ' question', signal: AbortSignal.timeout(20000)});
    for await (const part of response.body) {
      process.stdout.write(part);
      if (Buffer.from(part).includes('first')) await (await fetch(base + '/next')).text();
    }
  },

  // Sends the second line only when the answer to the first has arrived.
  duplex(base) {
    const stream = openStream(base + '/duplex', {':method': 'POST', 'content-type': 'application/grpc', te: 'trailers'});
    let trailers = {};
    stream.on('trailers', got => { trailers = got; }).on('end', () => console.log('grpc-status', trailers['grpc-status']));
    stream.on('data', part => process.stdout.write(part)).once('data', () => stream.end('2\n'));
    stream.write('1\n');
  },
};

functions[process.argv[2]](process.argv[3]);
