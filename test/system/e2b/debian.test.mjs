// These tests do in a Debian image what AI agents do to their sandboxes.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';

import { CommandExitError, TimeoutError, create, printed, until } from './sdk.mjs';

const debian = (t, options) => create(t, process.env.ECS_TEST_DEBIAN, options);

// ended returns the result of a command that may fail.
const ended = (box, command) => box.commands.run(command).catch((e) => {
  if (e instanceof CommandExitError) return e;
  throw e;
});
const runs = async (box, pattern) => (await ended(box, `pgrep -f '^${pattern}'`)).exitCode === 0;

// typed returns the screen of a terminal after one line.
async function typed(box, line, options) {
  let screen = '';
  const terminal = await box.pty.create({ cols: 200, rows: 24, onData: (data) => { screen += Buffer.from(data); }, ...options });
  await box.pty.sendInput(terminal.pid, Buffer.from(`${line}; exit 0\n`));
  await terminal.wait();
  return screen;
}

describe('commands', { concurrency: 3 }, () => {
  test('a server outlives the time limit of its command, until that is killed', async (t) => {
    const box = await debian(t);
    const command = await box.commands.run('sh -c "python3 -m http.server -b 127.0.0.1 8000; true"', { background: true, timeoutMs: 5000 });
    await assert.rejects(command.wait(), TimeoutError);
    await until('the command ends', async () => (await box.commands.list()).length === 0);
    const get = 'exec 3<>/dev/tcp/127.0.0.1/8000 && printf "GET / HTTP/1.0\\r\\n\\r\\n" >&3 && cat <&3';
    await until('the server answers', async () => (await ended(box, get)).stdout.includes('200 OK'));
    assert.equal(await command.kill(), true);
    await until('the server ends', async () => !(await runs(box, 'python3')));
  });

  test("a terminal's job with nohup outlives it, and any process can be killed", async (t) => {
    const box = await debian(t);
    const terminal = await box.pty.create({ cols: 80, rows: 24, onData: () => {} });
    await box.pty.sendInput(terminal.pid, Buffer.from('true | nohup sleep 600 &\n'));
    await until('the job starts', () => runs(box, 'sleep'));
    assert.equal(await box.pty.kill(terminal.pid), true);
    await assert.rejects(terminal.wait(), CommandExitError);
    for (const pid of [0, 1, 99999, 2 ** 32 - 1]) assert.equal(await box.commands.kill(pid), false);
    assert.equal(await box.commands.kill(Number(await printed(box, 'pgrep sleep'))), true);
    await until('the job ends', async () => !(await runs(box, 'sleep')));
  });

  test('output that passes through a child arrives', async (t) => {
    const box = await debian(t);
    for (let i = 0; i < 30; i++) assert.equal(await printed(box, 'exec > >(tee /tmp/l) 2>&1; echo result'), 'result');
  });

  test('cleaning up processes leaves the sandbox and its files', async (t) => {
    const box = await debian(t);
    await box.files.write('/tmp/kept', 'kept');
    for (const command of ['kill $(pgrep -f serve)', 'kill -9 $(ps -eo pid= | grep -vw 1)', 'kill 1', 'kill -9 1', 'kill -STOP 1', 'kill -9 -1', 'pkill -9 -f ecs']) {
      await ended(box, command);
      assert.equal(await printed(box, 'cat /tmp/kept'), 'kept', command);
      assert.equal(await box.files.read('/tmp/kept'), 'kept', command);
    }
  });

  for (const shell of ['bash', 'dash', 'busybox']) {
    test(`PATH survives the profile of ${shell}`, async (t) => {
      const box = await create(t, shell === 'busybox' ? 'base' : process.env.ECS_TEST_DEBIAN, { envs: { PATH: '/box:/bin' } });
      if (shell === 'dash') await box.files.remove('/usr/bin/bash');
      await box.files.write('/etc/profile', 'set -u; PATH=/venv:/usr/bin:/bin:/last; greet() { echo hello; }');
      assert.equal(await printed(box, 'echo $PATH; greet'), '/venv:/box:/bin:/usr/bin:/last\nhello');
      assert.equal(await printed(box, 'echo "$PATH"', { envs: { PATH: "/a b:/*:/$(c)'" } }), "/venv:/a b:/*:/$(c)':/usr/bin:/bin:/last");
      assert.match(await typed(box, 'echo $PATH'), /\/venv:\/box:\/bin:\/usr\/bin:\/last\r/);
      assert.doesNotMatch(await printed(box, 'set'), /^ecs_(login|setup|path|rest|dir)/im);
    });
  }

  test("the image's PATH applies to every user, and the shell is otherwise as requested", async (t) => {
    const box = await debian(t);
    for (const user of ['root', 'user']) {
      assert.equal(await printed(box, 'mytool', { user }), 'mytool runs');
      assert.match(await typed(box, 'mytool', { user }), /mytool runs/);
    }
    assert.equal(await printed(box, 'shopt -q login_shell && echo $0 $# $SHLVL $-'), '/bin/bash 0 1 hBc');
    assert.equal(await printed(box, 'printenv a.b', { envs: { 'a.b': 'c' } }), 'c');
    assert.equal(await printed(box, ''), '');
    assert.match((await ended(box, 'missing')).stderr, /line 1: missing/);
    const { pid } = await box.commands.run('sleep 600', { background: true });
    assert.deepEqual((await box.commands.list()).map((p) => [p.cmd, ...p.args]), [['/bin/bash', '-l', '-c', 'sleep 600']]);
    await until('the program replaces its shell', async () => await printed(box, `cat /proc/${pid}/comm`) === 'sleep');
  });
});

// gVisor's own kernel counts for these limits, and ends as a whole when it reaches one.
describe('at its limits', { skip: process.env.ECS_TEST_ISOLATION === 'gvisor' }, () => {
  test('a kill for memory names the limit', async (t) => {
    const box = await debian(t);
    const greedy = 'python3 -c "b=b\'x\'*(900<<20)"';
    for (const command of [greedy, `${greedy} || exit`]) {
      const failure = await ended(box, command);
      for (const text of [failure.message, failure.stderr]) assert.match(text, /memory.*500 ?MiB|500 ?MiB.*memory/);
    }
    assert.match((await box.commands.run(`${greedy} | cat`)).error, /memory/);
    assert.equal((await ended(box, 'kill -9 $$')).message, 'signal: killed');
  });

  // Filling a sandbox takes seconds of CPU time, so the program says when it is done. Nobody reads its later output.
  const sayFull = "print('full', flush=True); os.dup2(2, 1)";
  // A parent that stays takes every id that becomes free.
  const spawning = (atTheLimit) => `import os, time
while True:
    try: os.posix_spawn('/bin/sleep', ['sleep', '600'], {}, file_actions=[(os.POSIX_SPAWN_CLOSE, 1)])
    except BlockingIOError: ${sayFull}; ${atTheLimit}`;
  for (const [what, program] of [
    ['sleepers', spawning('break')],
    ['a loop of forks', spawning('time.sleep(1)')],
    ['a large process', `import os, time; b = b'x' * (400 << 20); ${sayFull}; time.sleep(600)`],
  ]) {
    test(`list and kill free it from ${what}`, async (t) => {
      const box = await debian(t);
      await box.files.write('/tmp/fill.py', program);
      const fill = 'read < <(exec python3 /tmp/fill.py 2>/tmp/log) && echo $REPLY || cat /tmp/log';
      assert.equal(await printed(box, fill, { timeoutMs: 0 }), 'full');
      assert.equal(await box.files.read('/tmp/fill.py'), program);
      const listed = (await box.commands.list()).filter((p) => /sleep|python/.test(p.cmd));
      assert.deepEqual(listed.map((p) => p.tag), ['leftover']);
      assert.equal(await box.commands.kill(listed[0].pid), true);
      await until('nothing is listed', async () => (await box.commands.list()).length === 0);
      await until('all have ended', async () => !(await runs(box, '(sleep|python)')));
    });
  }
});
