// sdk_test.go reads what this program prints, and breaks the cluster meanwhile.
import assert from 'node:assert/strict';
import { createInterface } from 'node:readline';

assert.match(process.env.E2B_API_URL ?? '', /^http:\/\/127\.0\.0\.1:/);
const { Sandbox } = await import(process.env.ECS_TEST_SDK);
const answers = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

// ask has the test do something, and waits until it is done.
async function ask(what) {
  console.log(what);
  await answers.next();
}

const box = await Sandbox.create();
await box.files.write('/tmp/kept', 'kept\n');
const command = await box.commands.run('echo before; read line; cat /tmp/kept', { background: true, stdin: true, timeoutMs: 0 });
await ask('restart the agent');
await box.commands.sendStdin(command.pid, '\n');
assert.equal((await command.wait()).stdout, 'before\nkept\n');

await ask('lose the machine');
await assert.rejects(box.commands.run('true'), /machine|node/);
process.exit(0);
