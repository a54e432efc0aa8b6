// This program reaches sandboxes while their start commands run or fail. start_test.go does what it asks for.
import assert from 'node:assert/strict';
import { ask as askQuoted } from './ask.mjs';
import { Sandbox, Template, printed, until, visit } from './sdk.mjs';

const { waitForPort } = await import(process.env.ECS_TEST_SDK);
const ask = async (what) => JSON.parse(await askQuoted(what));
const resuming = { lifecycle: { onTimeout: 'pause', autoResume: true } };
const build = (name, start) =>
  Template.build(Template().fromImage(process.env.ECS_TEST_IMAGE).setUser('root').setStartCmd(start, waitForPort(8000)), name, { memoryMB: 64 });
const get = (box, port = 8000, headers = {}) => visit(box.getHost(port), '/', { 'E2b-Traffic-Access-Token': box.trafficAccessToken, ...headers });
const state = async (box) => (await box.getInfo()).state;
const ready = [200, 'ready\n'];

// Every check runs, so that a failure names all the ways that are broken.
async function check(what, run) {
  try {
    await run();
  } catch (error) {
    console.error(`${what}: ${error.stack}`);
    process.exitCode = 1;
  }
}

// The port 8001 is open before the sandbox is ready.
await build('slow', 'cd /dev/shm; httpd -p 8001; sleep 2; echo ready >index.html; httpd -f -p 8000');
const slow = await Sandbox.create('slow', resuming);
await check('visitors wake a sandbox', async () => {
  await slow.pause();
  const ways = [[8000], [8001], [8000, { Connection: 'Upgrade', Upgrade: 'websocket' }]];
  const visits = Array.from({ length: 30 }, (_, i) => get(slow, ...ways[i % ways.length]));
  assert.deepEqual(await Promise.all(visits), visits.map(() => ready));
});
await check('port forwarding wakes a sandbox', async () => {
  await slow.pause();
  assert.match(await ask(`forward ${slow.sandboxId}`), /200 OK[^]*ready/);
});
await check('a file call wakes a sandbox', async () => {
  await slow.pause();
  assert.equal(await slow.files.read('/dev/shm/index.html'), 'ready\n');
});
await check('a connect joins a resume', async () => {
  await slow.pause();
  await ask(`resume --ignore-start ${slow.sandboxId}`);
  await Sandbox.connect(slow.sandboxId);
  assert.equal(await ask(`ready ${slow.sandboxId}`), '');
});
await check('a fork is visited at once', async () => assert.match(await ask(`fork ${slow.sandboxId}`), /200 OK[^]*ready/));
await check('visitors come during a move', async () => {
  let moved = false;
  const moving = ask(`move ${slow.sandboxId}`).then(() => (moved = true));
  for (let last = false; !last; ) {
    last = moved;
    const [status, body] = await get(slow).catch(() => ready); // the move cuts off a response that is under way
    assert.ok(status === 200 || /"(restarted|not_ready)"/.test(body), `${status} ${body}`);
  }
  await moving;
  assert.deepEqual(await get(slow), ready);
});
await check('a visitor comes after a rollback', async () => {
  await ask(`lose ${slow.sandboxId}`);
  assert.deepEqual(await get(slow), ready);
});
await check('the traffic token is revoked with the links', async () => {
  assert.equal(await ask(`url --revoke ${slow.sandboxId}`), '');
  await slow.pause();
  assert.match((await get(slow)).join(), /^401.*revoked/);
  assert.equal(await state(slow), 'paused');
  assert.deepEqual(await get(await Sandbox.connect(slow.sandboxId)), ready);
});
await slow.kill();

await build('once', 'mkdir /data && httpd -f -p 8000');
const failure = /has not become ready[^]*exit code 1[^]*File exists/;
// Calls into a sandbox go to another control node, which reports a failed start command only if it knows of the pause.
async function pauseEverywhere(box) {
  await box.pause();
  const there = { apiUrl: process.env.E2B_SANDBOX_URL };
  await until('the other node knows of the pause', async () => (await Sandbox.getInfo(box.sandboxId, there)).state === 'paused');
}
async function pausedWithWork(options) {
  const box = await Sandbox.create('once', options);
  await box.files.write('/data/work', 'kept');
  await pauseEverywhere(box);
  return box;
}

await check("a Dockerfile's server is awaited, and its failure is reported", async () => {
  const dockerfile = `FROM ${process.env.ECS_TEST_IMAGE}\nUSER root\nCMD mkdir /data && cd /data && sleep 1 && echo ready >index.html && httpd -f -p 8000`;
  await Template.build(Template().fromDockerfile(dockerfile), 'cmd', { memoryMB: 64 });
  const box = await Sandbox.create('cmd', resuming);
  assert.deepEqual(await get(box), ready);
  await box.files.remove('/data');
  await box.pause();
  assert.deepEqual(await get(box), ready);
  await box.pause();
  await assert.rejects(box.connect(), failure);
  await box.kill();
});

const once = await pausedWithWork();
await check('connect gives the error, and keeps the files', async () => {
  await Promise.all([1, 2].map(() => assert.rejects(Sandbox.connect(once.sandboxId, { timeoutMs: 1000 }), /has not become ready|still paused/)));
  await until('the sandbox is paused', async () => (await state(once)) === 'paused');
  await assert.rejects(Sandbox.connect(once.sandboxId, { timeoutMs: 1000 }), failure);
  assert.equal(await state(once), 'paused');
});
await check('a fork gives the error', () => assert.rejects(once.fork(), failure));
await check('ecsctl gives the error, and lets the owner repair the sandbox', async () => {
  assert.match(await ask(`resume ${once.sandboxId}`), /exit code 1.*File exists.*--ignore-start/);
  assert.equal(await state(once), 'paused');
  assert.equal(await ask(`resume --ignore-start ${once.sandboxId}`), '');
  await until('the start command has failed', async () => (await ask(`ready ${once.sandboxId}`)) === '');
  assert.equal(await printed(once, 'mv /data /old && cat /old/work'), 'kept');
  await once.pause();
  assert.equal(await (await once.connect()).files.read('/old/work'), 'kept');
});
await once.kill();

const woken = await pausedWithWork(resuming);
await check('an automatic resume gives the error once', async () => {
  await assert.rejects(woken.commands.run('rm /data/work'), failure);
  assert.equal(await woken.files.read('/data/work'), 'kept');
});
await check('code gets the error', async () => {
  await pauseEverywhere(woken);
  const headers = { 'E2b-Sandbox-Id': woken.sandboxId, 'E2b-Sandbox-Port': '49999', 'X-Access-Token': woken.envdAccessToken };
  const answer = await fetch(`${process.env.E2B_SANDBOX_URL}/execute`, { method: 'POST', headers, body: '{"code":"1"}' });
  assert.match(await answer.text(), /StartCommandFailed.*File exists/);
});
await check('a visitor learns of the failure, but not its output', async () => {
  await woken.pause();
  const answer = (await get(woken)).join();
  assert.match(answer, /^502.*exit code 1/);
  assert.doesNotMatch(answer, /File exists/);
});
await check('an automatic resume leaves no sandbox to its deadline', async () => {
  const { snapshotId } = await woken.createSnapshot();
  assert.match(await ask(`wake ecs.internal/${snapshotId}`), failure);
});
await woken.kill();
process.exit();
