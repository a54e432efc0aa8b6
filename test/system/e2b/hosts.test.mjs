// These tests use the addresses from getHost, in a cluster that allows public ports.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';

import { Sandbox, create, hostServer, visit } from './sdk.mjs';

async function serving(t, network) {
  const box = await create(t, { network });
  await box.commands.run(hostServer);
  return box;
}

const ask = (box, token) => visit(box.getHost(8000), '/cgi-bin/host', token && { 'e2b-traffic-access-token': token });

describe('getHost', { concurrency: true }, () => {
  test('a port is private, and opens with the traffic token of its sandbox', async (t) => {
    const [box, other] = await Promise.all([serving(t), serving(t, { allowPublicTraffic: false })]);
    for (const { trafficAccessToken } of [box, await Sandbox.connect(box.sandboxId)]) {
      assert.deepEqual(await ask(box, trafficAccessToken), [200, box.getHost(8000)]);
    }
    for (const [status] of [await ask(box), await ask(other), await ask(box, other.trafficAccessToken)]) assert.equal(status, 401);
  });

  test('a public port needs no token, but files need their signature', async (t) => {
    const box = await serving(t, { allowPublicTraffic: true });
    assert.deepEqual(await ask(box), [200, box.getHost(8000)]);
    await box.files.write('/tmp/f', 'signed');
    const { search } = new URL(await box.downloadUrl('/tmp/f'));
    assert.deepEqual(await visit(box.getHost(49983), `/files${search}`), [200, 'signed']);
    assert.equal((await visit(box.getHost(49983), '/files?path=/tmp/f'))[0], 401);
  });

  test('maskRequestHost chooses the Host that the server gets', async (t) => {
    const box = await serving(t, { maskRequestHost: 'app.example:${PORT}' });
    assert.deepEqual(await ask(box, box.trafficAccessToken), [200, 'app.example:8000']);
  });
});
