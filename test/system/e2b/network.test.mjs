// These tests use allowOut and denyOut in the internet of network_test.go. Its cluster has e2b_host_lists.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';

import { create, hostServer, printed, visit } from './sdk.mjs';

const [subnet, otherAddress, keyForSite] = process.argv.slice(2);
const only = (...allowOut) => ({ allowOut, denyOut: ['0.0.0.0/0'] });

// reached returns those of the hosts that answer the sandbox.
const reached = (box, hosts = 'site.test other.test') =>
  printed(box, `echo $(for host in ${hosts}; do wget -qO- http://$host/; done | sed 's/hello from //')`);

describe('network rules', { concurrency: true }, () => {
  test('a sandbox reaches its hosts, and its ports have addresses even when it reaches none', async (t) => {
    const box = await create(t, { network: { allowOut: ['*.site.test'], denyOut: ({ allTraffic }) => [allTraffic, '::/0'] } });
    assert.equal(await reached(box, `www.site.test site.test neighbour.test ${otherAddress}`), 'www.site.test');
    const { allowOut, denyOut } = (await box.getInfo()).network;
    assert.deepEqual({ allowOut, denyOut }, only('*.site.test'));

    await box.commands.run(hostServer);
    await box.updateNetwork({ allowInternetAccess: false });
    assert.equal(await reached(box, 'www.site.test'), '');
    const host = box.getHost(8000);
    assert.deepEqual(await visit(host, '/cgi-bin/host', { 'e2b-traffic-access-token': box.trafficAccessToken }), [200, host]);
  });

  test('each update replaces the rules', async (t) => {
    const box = await create(t, { allowInternetAccess: false });
    assert.equal(await reached(box), '');
    for (const [rules, want] of [
      [{ denyOut: [otherAddress] }, 'site.test site.test:8080'],
      [{ allowOut: [otherAddress], denyOut: [subnet] }, 'other.test'],
      [only('*'), 'site.test other.test'],
      [{}, 'site.test other.test site.test:8080'],
    ]) {
      await box.updateNetwork(rules);
      assert.equal(await reached(box, 'site.test other.test site.test:8080'), want, JSON.stringify(rules));
    }
  });

  test('forks and resumed sandboxes have the newest rules', async (t) => {
    const box = await create(t, { network: { allowOut: ['0.0.0.0/0'] } });
    await box.updateNetwork(only('site.test'));
    await box.pause();
    const [fork] = await box.fork();
    t.after(() => fork.kill());
    await box.updateNetwork(only('other.test'));
    await box.connect();
    assert.deepEqual([await reached(fork), await reached(box)], ['site.test', 'other.test']);
  });

  test("the internet of a limited key is that key's list", async (t) => {
    const box = await create(t, { apiKey: `e2b_${Buffer.from(keyForSite).toString('hex')}` });
    await assert.rejects(box.updateNetwork(only('other.test')), /may not reach other.test/);
    assert.equal(await reached(box), 'site.test');
  });
});
