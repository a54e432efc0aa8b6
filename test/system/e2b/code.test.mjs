// These tests use E2B's code interpreter. Its default template has pandas, matplotlib and IPython.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as think } from 'node:timers/promises';
import { create, printed, until, watch, NotFoundError, TimeoutError } from './sdk.mjs';

const long = { timeoutMs: 600_000 };
const refused = { requestTimeoutMs: 0 }; // after a refusal, the SDK's timer would keep Node.js alive for a minute

// calls returns shorthands that fail if the code unexpectedly does, or does not.
function calls(box) {
  const run = async (code, options) => {
    const done = await box.runCode(code, { ...long, ...options });
    assert.equal(done.error, undefined, `${code}: ${done.error?.traceback}`);
    return done;
  };
  return {
    run,
    value: async (...args) => (await run(...args)).text,
    output: async (...args) => (await run(...args)).logs.stdout.join(''),
    error: async (code, options) => (await box.runCode(code, { ...long, ...options })).error ?? assert.fail(`${code} has not failed`),
  };
}

// begin returns when the code has printed something. The member `ended` has its result or its error.
async function begin(box, code, options) {
  let ended;
  await new Promise((onStdout) => {
    ended = box.runCode(code, { ...long, ...options, onStdout }).catch((error) => error).finally(onStdout);
  });
  return { ended };
}

// interrupt lets the code time out after it has printed something.
async function interrupt(box, code) {
  for (let timeoutMs = 100, begun = false; !begun; timeoutMs *= 2) {
    await assert.rejects(box.runCode(code, { timeoutMs, onStdout: () => { begun = true; } }), TimeoutError);
  }
}
const sleeper = 'import time; print("asleep"); time.sleep(600)';

for (const ipython of [true, false]) {
  test(`code runs ${ipython ? 'with' : 'without'} IPython`, async (t) => {
    const box = await create(t, { ...long, envs: { KEPT: 'sandbox' } });
    const { run, value, output, error } = calls(box);
    await box.commands.run(`for name in json socket random csv ast; do echo 'raise OSError' >$name.py; done; echo 'x = 7' >mine.py`);
    if (!ipython) await box.files.remove('/usr/lib/python3/dist-packages/IPython');

    await t.test('variables last, and files do not replace standard modules', async () => {
      assert.equal(await value('import csv, mine, os, sys; x = 6'), undefined);
      const second = await run('x * mine.x');
      assert.deepEqual([second.text, second.executionCount], ['42', 2]);
      assert.equal(await value('\n    import pickle\n    class C: n = None\n    [pickle.loads(pickle.dumps(C())).n]'), '[None]');
      assert.equal(await value('x;'), undefined);
      assert.equal(await value('os.getenv("KEPT")', { envs: { KEPT: `it's "new"` } }), String.raw`it\'s "new"`);
      assert.equal(await value('os.getenv("KEPT")'), 'sandbox');
      assert.equal(await value('import asyncio\nawait asyncio.sleep(0, 5)'), '5');
      assert.equal(await value('asyncio.run(asyncio.sleep(0, 6))'), '6');
    });

    await t.test('all output arrives', async () => {
      assert.deepEqual((await run('print("é", 1); print(2, end="", file=sys.stderr)')).logs, { stdout: ['é 1\n'], stderr: ['2'] });
      assert.equal(await output(String.raw`import ctypes; os.system("echo a"); os.write(1, b"\xff"); ctypes.CDLL(None).printf(b"c")`), 'a\n\ufffdc');
      assert.equal(await output('for i in "ab":\n  !echo hi\nprint("""\n!text""")'), 'hi\nhi\n\n!text\n');
      assert.equal(await value('import multiprocessing\ndef f(n): return n * x\nwith multiprocessing.Pool(2) as p: r = p.map(f, [1, 2])\nr'), '[6, 12]');
    });

    await t.test('errors are exact', async () => {
      const final = await error('class FinalAnswer(BaseException): pass\ndef f(): raise FinalAnswer("a\\n" * 100_000)\nf()');
      assert.ok(final.name === 'FinalAnswer' && final.value === 'a\n'.repeat(100_000));
      assert.match(final.traceback, /^Traceback.*\n {2}File "<cell \d+>", line 3, in <module>\n {4}f\(\)/);
      for (const [code, name] of [['1 +', 'SyntaxError'], ['input()', 'EOFError'], ['exit(3)', 'SystemExit']]) {
        assert.equal((await error(code)).name, name);
      }
      assert.equal(await value('x'), '6');
    });

    await t.test('charts and tables are results', async () => {
      const [table] = (await run('import pandas as pd\npd.DataFrame({"a": [1, None], "t": pd.to_datetime(["2020-01-02", None])})')).results;
      assert.deepEqual(table.data, { a: [1, null], t: ['2020-01-02T00:00:00', null] });
      assert.match(table.html, /<table/);
      assert.match(table.text, /0 +1.0 2020-01-02/);
      await run('%matplotlib inline\nimport matplotlib.pyplot as plt, PIL.Image');
      for (const code of ['plt.plot([1, 2]); plt.show(); plt.close()', 'plt.figure().text(0, 0, "a");',
        'f = plt.figure(); f.text(0, 0, "a"); f', 'PIL.Image.new("RGB", (2, 2)).show()']) {
        const { results, logs } = await run(code);
        assert.deepEqual([results.map((r) => r.png?.slice(0, 8)), logs.stderr], [['iVBORw0K'], []], code);
      }
      assert.deepEqual((await run('display({"a": 1}); [2]')).results.map((r) => [r.json, r.isMainResult]), [[{ a: 1 }, false], [[2], true]]);
    });

    await t.test('data keeps a named index, and is left out silently if it is large', async () => {
      assert.deepEqual((await run('pd.DataFrame({"k": ["a", "a"], "n": [1, 2]}).groupby("k").sum()')).results[0].data, { k: ['a'], n: [3] });
      const { results: [large], logs } = await run('pd.DataFrame({"a": ["é" * 2000] * 50_000})');
      assert.deepEqual([large.data, logs.stderr], [undefined, []]);
    });

    await t.test('a value that cannot be shown is an error', async () => {
      assert.equal((await error('class R:\n  def __repr__(self): 1/0\nR()')).name, 'ZeroDivisionError');
      await run('class H:\n  def _repr_html_(self): 1/0\nH()');
    });

    await t.test('uploaded files are found', async () => {
      for (const path of ['/home/user/x.csv', 'y.csv']) {
        await box.files.write(path, 'text');
        assert.equal(await value(`open("${path}").read()`), 'text');
      }
    });

    await t.test('magic commands need IPython', async () => {
      if (!ipython) return assert.match((await error('%time 1')).value, /%time needs IPython/);
      assert.equal(await value('%time x'), '6');
      assert.equal(await output('!echo {x}'), '6\n');
      assert.equal((await run('from IPython.display import HTML, display; display(HTML("<b>"))')).results[0].html, '<b>');
      assert.deepEqual((await run('from IPython.display import JSON; display(JSON([float("nan")]))')).results[0].json, [null]);
    });
    if (!ipython) return;

    await t.test('magic commands hide no error', async () => {
      await box.files.write('failing.py', '1/0');
      for (const code of ['%%capture\n1/0', '%%time\n1/0', '%run failing.py']) assert.equal((await error(code)).name, 'ZeroDivisionError');
      await interrupt(box, `went_on = False\n%time ${sleeper}\nwent_on = True`);
      assert.equal(await value('went_on'), 'False');
    });

    await t.test('autoreload works', async () => {
      await run('import mine\n%load_ext autoreload\n%autoreload 2');
      await box.files.write('mine.py', 'x = 88');
      assert.equal(await value('mine.x'), '88');
    });
  });
}

test('contexts outlast what their code does', async (t) => {
  const box = await create(t, process.env.ECS_TEST_DEBIAN, { ...long, lifecycle: { onTimeout: 'pause', autoResume: true } });
  const { run, value, output, error } = calls(box);

  await t.test('a timeout interrupts the code, and keeps the variables', async () => {
    await run('import asyncio, os; x = 1');
    for (const code of [sleeper, 'print(); await asyncio.sleep(600)', '!echo; sleep 600', 'while True: print("x" * 999); display(1)']) {
      await interrupt(box, code);
      assert.equal(await value('x'), '1');
    }
  });

  await t.test('an interruption ends only the processes of its call', async () => {
    await run('from subprocess import Popen; old = Popen(["sleep", "600"])');
    await interrupt(box, `new = Popen(["sleep", "600"]); ${sleeper}`);
    assert.equal(await value('new.wait(), old.terminate(), old.wait()'), '(-2, None, -15)');
  });

  await t.test('an interruption ends only the tasks of its call', async () => {
    await run('old = asyncio.create_task(asyncio.sleep(600)); await asyncio.sleep(0);');
    await interrupt(box, 'new = asyncio.create_task(asyncio.sleep(600)); print(); await asyncio.sleep(600);');
    assert.equal(await value('old.done(), new.done()'), '(False, True)');
  });

  await t.test('all of a call with await runs in the loop', async () => {
    assert.equal(await value('t = asyncio.create_task(asyncio.sleep(0, 5))\nawait t'), '5');
    await run('g = asyncio.gather(asyncio.sleep(0, 6))');
    assert.equal(await value('await g'), '[6]');
  });

  await t.test('comments do not count, and future imports last', async () => {
    assert.deepEqual([await value('1+1 # a;'), await value('("é"); # quiet')], ['2', undefined]);
    await run('from __future__ import annotations');
    await run('def f(a: Missing): pass');
  });

  await t.test('closed streams work again', async () => {
    const context = await box.createCodeContext();
    const wrap = 'import io, sys; sys.stdout = io.TextIOWrapper(sys.stdout.buffer); print(1)';
    for (const code of [wrap, wrap, 'print(1)\nwith open("/dev/null", "w") as sys.stdout: pass', 'print(1)']) {
      assert.equal(await output(code, { context }), '1\n');
    }
    await error('exit()', { context });
    assert.equal((await error('input()', { context })).name, 'EOFError');
    await box.removeCodeContext(context);
  });

  await t.test('contexts are independent', async () => {
    const context = await box.createCodeContext({ cwd: '/tmp' });
    assert.deepEqual((await box.listCodeContexts()).slice(1), [{ id: context.id, language: 'python', cwd: '/tmp' }]);
    const { ended } = await begin(box, `x = 2; ${sleeper}`, { context });
    assert.equal(await value('x'), '1');
    await box.restartCodeContext(context);
    assert.match((await ended).error.value, /was restarted/);
    assert.equal(await output('print("x" in dir())\n!pwd', { context }), 'False\n/tmp\n');
    await box.removeCodeContext(context);
    await assert.rejects(box.runCode('1', { context, ...refused }), NotFoundError);
    await assert.rejects(box.createCodeContext({ cwd: '/missing' }), /missing does not exist/);
  });

  await t.test('bash works, and other languages are refused', async () => {
    assert.equal((await error('cd /tmp; export A=$B; exit 3', { language: 'bash', envs: { B: 'b' } })).value, '3');
    assert.equal(await output('echo $PWD $A ${B-unset}', { language: 'bash' }), '/tmp b unset\n');
    await assert.rejects(box.runCode('1', { language: 'java', ...refused }), /java.* is not supported/);
  });

  await t.test('a script does not notice how it is run', async () => {
    const bash = { language: 'bash' };
    await run('exec 3>/tmp/own 4>&3 5>&3; cat', bash);
    assert.equal(await output('trap "echo bye" EXIT; cd /usr; export A=c', bash), 'bye\n');
    assert.equal(await output(`cat /tmp/own; echo $PWD $A $LINENO\n#${'x'.repeat(140_000)}`, bash), '/usr c 1\n');
    assert.equal(await output('pgrep -f unusual; true', bash) + await output('!pgrep -f unusual; true'), '');
    assert.match((await box.runCode('echo )', bash)).logs.stderr.join(''), /line 1: `echo \)'/);
  });

  await t.test('a background process can print between calls', async () => {
    await run('!(until [ -e /tmp/go ]; do sleep 0.05; done; seq 200000; touch /tmp/done) &');
    await box.files.write('/tmp/go', '');
    await until('it has printed', () => box.files.exists('/tmp/done'));
  });

  await t.test('a request without the signature runs nothing', async () => {
    await box.files.write('/tmp/ask.py', `import urllib.request as u
u.urlopen("http://127.0.0.1:49999/" + "0" * 64, b'{"op":"run","context":"python","code":"x = 9"}')`);
    assert.match(await printed(box, 'python3 /tmp/ask.py 2>&1 | tail -1', { user: 'user' }), /Disconnected|reset/);
    assert.equal(await value('x'), '1');
  });

  await t.test("a search for a user's server does not find the interpreter", async () => {
    assert.equal(await output('!pgrep -af "[s]erver|[m]ain"'), '');
  });

  await t.test('code, commands and input may be large', async () => {
    assert.equal(await value(`len("${'é'.repeat(600_000)}")`), '600000');
    assert.equal(await printed(box, `wc -c <<END\n${'é'.repeat(150_000)}\nEND`), '300001');
    const counter = await box.commands.run('wc -c', { background: true, stdin: true });
    await box.commands.sendStdin(counter.pid, 'x'.repeat(2_000_000));
    await box.commands.closeStdin(counter.pid);
    assert.equal((await counter.wait()).stdout, '2000000\n');
  });

  await t.test('the end of a kernel is explained', async () => {
    assert.match((await run('"x" * 9_000_000')).logs.stderr[0], /left out/);
    assert.match((await error('os._exit(3)')).value, /exited with the code 3.*variables of the context are lost/);
    if (process.env.ECS_TEST_ISOLATION !== 'gvisor') { // that ends as a whole
      assert.match((await error('b"x" * (1 << 30)')).value, /ran out of memory \(128MiB\)/);
    }
    assert.equal((await error('x')).name, 'NameError');
  });

  await t.test('the interpreter starts again after a pause', async () => {
    const { ended } = await begin(box, sleeper);
    await box.pause();
    assert.equal((await ended).error?.name, 'CallCutOff');
    assert.equal((await box.getInfo()).state, 'paused');
    const first = await box.runCode('x', long);
    assert.deepEqual([first.executionCount, first.error.name, first.error.value], [1, 'NameError', "name 'x' is not defined"]);
    for (const text of [first.logs.stderr[0], first.error.traceback]) assert.match(text, /^ecs: the interpreter was restarted/);
    assert.deepEqual((await run('1')).logs.stderr, []);
    assert.deepEqual(await box.commands.list(), []);
  });

  await t.test('the timeout pauses the sandbox only when its use has stopped', async () => {
    const seconds = 2;
    await run('x = 0');
    await (await box.commands.run('sleep 600', { background: true, timeoutMs: 0 })).disconnect();
    await watch(box, '/tmp');
    await box.setTimeout(seconds * 1000);
    for (let x = 1; x <= 18; x++, await think(seconds * 1000 / 12)) {
      assert.equal(await value('x += 1; x'), `${x}`);
    }
    const { endAt } = await box.getInfo();
    await box.commands.run(`sleep ${seconds + 2}`);
    assert.ok((await box.getInfo()).endAt > endAt);
    assert.equal(await value('x'), '18');
    await until('the sandbox is paused', async () => (await box.getInfo()).state === 'paused');
    assert.equal((await box.runCode('x', long)).error.name, 'RolledBack', 'the pause has ended the background command');
  });

  await t.test('the end of the sandbox is reported', async () => {
    const { ended } = await begin(box, sleeper);
    await box.kill();
    assert.match((await ended).message, /sandbox was killed/);
  });
});
