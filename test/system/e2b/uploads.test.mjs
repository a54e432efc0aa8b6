// These tests send more at once than the 10 MB that Node.js allows an HTTP/2 connection to hold.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';

import { create, printed } from './sdk.mjs';

delete process.env.E2B_HTTP_VERSION; // The SDK then offers HTTP/2, and the control node has to choose.

const mebibytes = (n) => new ArrayBuffer(n << 20);

test('a large write does not disturb the writes to another sandbox', async (t) => {
  const [box, other] = await Promise.all([create(t), create(t)]);
  await other.files.write('/tmp/small', 'x'); // opens the connection
  let ended = false;
  const large = box.files.write('/tmp/large', mebibytes(30)).finally(() => { ended = true; });
  const small = async () => { while (!ended) await other.files.write('/tmp/small', 'x'); };
  await Promise.all([large, small()]);
  assert.equal(await printed(box, 'stat -c %s /tmp/large'), String(30 << 20));
});

test('writes that are large only together all succeed', async (t) => {
  const box = await create(t);
  await Promise.all(Array.from({ length: 24 }, (_, n) => box.files.write(`/tmp/${n}`, mebibytes(1))));
});

test('a large write that is refused gets its error, and the next one succeeds', async (t) => {
  const box = await create(t);
  await assert.rejects(box.files.write('/tmp', mebibytes(20)), /directory/);
  await box.files.write('/tmp/small', 'x');
});

test('that also holds over HTTP/2', { skip: !process.env.E2B_API_URL.startsWith('https:') }, async (t) => {
  const box = await create(t);
  const session = connect(process.env.E2B_SANDBOX_URL);
  t.after(() => session.destroy());
  const write = async (path, data) => {
    const { pathname, search } = new URL(await box.uploadUrl(path));
    const call = session.request({ ':method': 'POST', ':path': pathname + search, 'content-type': 'application/octet-stream' });
    await once(call.end(data), 'response');
    return text(call);
  };
  assert.match(await write('/tmp', Buffer.alloc(20 << 20)), /directory/);
  assert.match(await write('/tmp/small', 'x'), /"name": ?"small"/);
});
