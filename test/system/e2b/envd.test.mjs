// These tests cover watches, signed addresses and metrics.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';

import { NotFoundError, Sandbox, create, printed, until, watch } from './sdk.mjs';

const nodes = [process.env.E2B_API_URL, process.env.E2B_SANDBOX_URL];

// rpc makes a call as the synchronous SDK for Python does.
async function rpc(box, node, name, message) {
  const headers = { 'Content-Type': 'application/json', 'E2b-Sandbox-Id': box.sandboxId, 'X-Access-Token': box.envdAccessToken };
  return (await fetch(`${nodes[node]}/filesystem.Filesystem/${name}`, { method: 'POST', headers, body: JSON.stringify(message) })).json();
}

describe('envd', { concurrency: true }, () => {
  let box;
  before(async () => { box = await Sandbox.create(); });
  after(() => box.kill());

  test('a watch reports each kind of change, and ends with its directory', async () => {
    await box.files.makeDir('/flat/below');
    const w = await watch(box, '/flat');
    await box.commands.run('cd /flat; touch below/hidden; echo x >>a; chmod 600 a; mv a b; rm b; cd /; mv flat gone');
    await until('the watch ends', () => w.error);
    assert.deepEqual(w.events, ['create a', 'write a', 'chmod a', 'rename a', 'create b', 'remove b', 'rename .']);
    assert.match(w.error.message, /removed or moved/);
  });

  test('a recursive watch follows new and moved directories', async () => {
    await box.files.makeDir('/deep/old');
    const w = await watch(box, '/deep', { recursive: true });
    for (const [command, event] of [
      ['echo x >old/f', 'write old/f'], ['mkdir -p a/b/c; echo x >a/b/c/f', 'write a/b/c/f'], ['mv a z', 'create z/b/c/f'], ['rm z/b/c/f', 'remove z/b/c/f'],
    ]) {
      await box.commands.run(command, { cwd: '/deep' });
      await w.sees(event);
    }
    await w.stop();
  });

  test('a watch needs a directory that its user may read', async () => {
    await box.commands.run('mkdir -m 700 /private');
    await assert.rejects(watch(box, '/missing'), NotFoundError);
    await assert.rejects(watch(box, 'a\0b'), /NUL/);
    await assert.rejects(watch(box, '/etc/passwd'), /not a directory/);
    await assert.rejects(watch(box, '/private', { user: '1234' }), /permission denied/);
  });

  test('a watcher is polled through any control node', async () => {
    await box.files.makeDir('/polled');
    const watcher = await rpc(box, 0, 'CreateWatcher', { path: '/polled' });
    await box.files.makeDir('/polled/new');
    let events;
    await until('there is an event', async () => ({ events } = await rpc(box, 1, 'GetWatcherEvents', watcher)).events);
    assert.deepEqual(events, [{ name: 'new', type: 'EVENT_TYPE_CREATE' }]);
    assert.deepEqual(await rpc(box, 0, 'GetWatcherEvents', watcher), {});
    assert.deepEqual(await rpc(box, 1, 'RemoveWatcher', watcher), {});
    assert.equal((await rpc(box, 0, 'GetWatcherEvents', watcher)).code, 'not_found');
  });

  test('watches are limited, hold up no file call, and leave no process', async (t) => {
    const own = await create(t);
    const all = [];
    while (all.length < 32) all.push(await watch(own, '/tmp'));
    await assert.rejects(watch(own, '/tmp'), /has 32 watches/);
    await own.files.write('/tmp/f', 'text');
    for (const w of all) await w.sees('write f').then(w.stop);
    await until('their processes end', async () => !(await printed(own, 'ps')).includes('helper watch'));

    const killed = await watch(own, '/tmp');
    await own.commands.run('kill -9 $(pidof helper)');
    await until('the watch ends', () => killed.error);
    assert.match(killed.error.message, /was killed/);
  });

  test('a signed address transfers one file through any control node', async () => {
    const path = '/tmp/ä b:c+.html';
    const body = new FormData();
    body.append('file', 'signed');
    const [up, down] = [await box.uploadUrl(path, { user: '1234' }), await box.downloadUrl(path, { useSignatureExpiration: 600 })];
    assert.equal((await fetch(up, { method: 'POST', body })).status, 200);
    assert.equal((await box.files.getInfo(path)).owner, '1234');
    for (const node of nodes) assert.equal(await (await fetch(down.replace(nodes[1], node))).text(), 'signed');
    assert.equal((await fetch(up)).status, 401);
    assert.equal((await fetch(await box.downloadUrl(path, { useSignatureExpiration: -5 }))).status, 401);
  });

  test('metrics show what a sandbox uses', async (t) => {
    const own = await create(t);
    const size = 30 << 20;
    await own.commands.run('for to in /big /dev/shm/big; do dd if=/dev/zero of=$to bs=1M count=30; done');
    await own.commands.run('while :; do :; done', { background: true, timeoutMs: 0 });
    let m;
    await until('the use shows', async () => {
      [m] = await own.getMetrics({ start: new Date(0), end: new Date() });
      return m?.cpuUsedPct > 1 && m.memUsed >= size && m.diskUsed >= size;
    });
    assert.deepEqual([m.cpuCount, m.memTotal], [2, 500 << 20]);
    assert.ok(m.diskUsed < 2 * size && m.diskTotal > m.diskUsed && m.memUsed < m.memTotal, JSON.stringify(m));
    assert.deepEqual(await own.getMetrics({ end: new Date(Date.now() - 60_000) }), []);
  });
});
