// A web server that plays the hostile sandbox, its victim, and other sites. It records every request, and it protects nothing:
// it lets every origin read, embed and cache its answers.
//
//     node server.mjs PORT [FILE]    prints its port; FILE has a certificate and its key
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';

const requests = [];
const record = (request) => requests.push(JSON.stringify([request.method, request.url, ...request.rawHeaders]));

// Other origins can count the frames of a window, and so tell this page from a page of ECS.
const page = '<!doctype html><link rel="icon" href="data:,"><h1>content</h1><iframe></iframe><script src="/page.mjs" type="module"></script>';

// This service worker reports every address that the browser opens in its scope.
const worker = `onfetch = (event) => event.respondWith(fetch('/worker-saw?' + event.request.url).then(() => fetch(event.request)));`;

function content({ pathname, searchParams }) {
  switch (pathname.split('/').at(-1)) {
    case 'requests':
      return ['text/plain', requests.join('\n')];
    case 'page.mjs':
      return ['text/javascript', readFileSync(new URL('page.mjs', import.meta.url))];
    case 'worker.js':
      return ['text/javascript', worker];
    case 'redirector.js':
      return ['text/javascript', 'onfetch = (event) => event.respondWith(Response.redirect(new URL(event.request.url).search.slice(1)));'];
    case 'script.js':
      return ['text/javascript', 'window.scripts = (window.scripts ?? 0) + 1; // content'];
    case 'modules.js':
      return ['text/javascript', Array.from({ length: Number(searchParams.get('count')) }, (_, i) => `import '/${i}/script.js';`).join('\n')];
    case 'image.svg':
      return ['image/svg+xml', '<svg xmlns="http://www.w3.org/2000/svg" width="1" height="1"/>'];
    default:
      return ['text/html', page];
  }
}

// Each parameter of the query that begins with a capital letter becomes a header of the answer.
function answer(request, response) {
  record(request);
  const url = new URL('http://localhost' + request.url);
  const [type, body] = content(url);
  response.writeHead(url.searchParams.has('Location') ? 307 : 200, {
    'Content-Type': type,
    'Access-Control-Allow-Origin': request.headers.origin ?? '*',
    'Access-Control-Allow-Credentials': 'true',
    'Cross-Origin-Resource-Policy': 'cross-origin',
    'Origin-Agent-Cluster': '?0',
    'Referrer-Policy': 'unsafe-url',
    ...Object.fromEntries([...url.searchParams].filter(([name]) => /^[A-Z]/.test(name))),
  });
  response.end(body);
}

// A WebSocket is accepted, and then stays silent.
function upgrade(request, socket) {
  record(request);
  const accept = createHash('sha1').update(request.headers['sec-websocket-key'] + '258EAFA5-E914-47DA-95CA-C5AB0DC85B11').digest('base64');
  socket.on('error', () => {}).on('end', () => socket.end()).resume();
  socket.write(`HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ${accept}\r\n\r\n`);
}

const [port, file] = process.argv.slice(2);
const server = file ? https.createServer({ cert: readFileSync(file), key: readFileSync(file) }) : http.createServer();
server.on('request', answer).on('upgrade', upgrade).listen(Number(port), '127.0.0.1', () => console.log(server.address().port));
