// pause_test.go runs this test with a key that may run two sandboxes at once.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Sandbox, create } from './sdk.mjs';

// post returns the status of a call. Unlike the SDK, it makes only one try.
const post = async (box, call) => (await fetch(`${process.env.E2B_API_URL}/sandboxes/${box.sandboxId}/${call}`, {
  method: 'POST',
  headers: { 'X-API-Key': process.env.E2B_API_KEY },
})).status;

test('ceilings hold for forks and resumes', async (t) => {
  const box = await create(t);
  await box.files.write('/tmp/kept', 'kept');
  await box.pause();
  const tries = await box.fork({ count: 4 });
  const forks = tries.filter((fork) => fork instanceof Sandbox);
  t.after(() => Promise.all(forks.map((fork) => fork.kill())));
  assert.deepEqual(tries.filter((fork) => !forks.includes(fork)).map((e) => e.name), ['RateLimitError', 'RateLimitError']);
  for (const call of ['fork', 'connect', 'resume']) assert.equal(await post(box, call), 429, call);

  await forks[0].kill();
  assert.deepEqual((await Sandbox.list().nextItems()).map((s) => s.state), ['running', 'paused']);
  assert.deepEqual([await post(box, 'resume'), await post(box, 'resume'), await post(box, 'connect')], [201, 409, 200]);
  assert.equal(await box.files.read('/tmp/kept'), 'kept');
});
