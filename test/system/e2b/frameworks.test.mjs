// These tests use frameworks for AI agents, unchanged and with their defaults. They call no model.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { describe, test } from 'node:test';

import { NotFoundError, Sandbox, hostServer, timeOut, visit } from './sdk.mjs';

// Without these, the frameworks would report to their makers.
Object.assign(process.env, { MASTRA_TELEMETRY_DISABLED: '1', MASTRA_OFFLINE: '1', OPENAI_AGENTS_DISABLE_TRACING: '1' });
const require = createRequire(process.env.ECS_TEST_SDK);
const { E2BSandbox } = require('@mastra/e2b');
const { E2BSandboxClient } = require('@openai/agents-extensions/sandbox/e2b');

const stateOf = async (id) => (await Sandbox.getInfo(id)).state;

describe('frameworks', { concurrency: 3 }, () => {
  test('Mastra builds its template, and creates, uses, stops and resumes a sandbox', async () => {
    const read = async (box, path) => (await box.executeCommand('cat', [path])).stdout;
    const first = new E2BSandbox();
    await first.start();
    const id = first.e2b.sandboxId;
    assert.match(await read(first, '/apt-get.log'), /install -y s3fs fuse/);
    await first.writeFiles([{ path: '/home/user/notes', content: 'kept' }]);
    await first.stop();
    assert.equal(await stateOf(id), 'paused');

    const second = new E2BSandbox({ id: first.id });
    await second.start();
    assert.equal(await read(second, '/home/user/notes'), 'kept');
    await timeOut(second.e2b);
    assert.equal(await read(second, '/home/user/notes'), 'kept', 'it resumes a sandbox that was paused at its timeout');
    assert.equal(second.e2b.sandboxId, id);
    await second.destroy();
    await assert.rejects(stateOf(id), NotFoundError);
  });

  test("OpenAI's Agents SDK creates, uses, stops and resumes a sandbox", async () => {
    const client = new E2BSandboxClient({ pauseOnExit: true }); // by default it kills the sandbox
    const first = await client.create();
    const id = first.state.sandboxId;
    await first.createEditor().createFile({ type: 'create_file', path: 'notes', diff: '+kept' });
    assert.match(await first.execCommand({ cmd: 'cp notes copy && pwd' }), /\/workspace/);
    const saved = JSON.stringify(await client.serializeSessionState(first.state));
    await first.close();
    assert.equal(await stateOf(id), 'paused');

    const second = await client.resume(await client.deserializeSessionState(JSON.parse(saved)));
    assert.equal(second.state.sandboxId, id);
    assert.equal(Buffer.from(await second.readFile({ path: 'copy' })).toString(), 'kept');
    await second.delete();
    await assert.rejects(stateOf(id), NotFoundError);
  });

  test("OpenAI's Agents SDK exposes a port", async (t) => {
    const session = await new E2BSandboxClient({ exposedPorts: [8000] }).create();
    t.after(() => session.close());
    await session.execCommand({ cmd: hostServer });
    const { host, port, tls } = await session.resolveExposedPort(8000);
    assert.deepEqual([tls, ...await visit(`${host}:${port}`, '/cgi-bin/host')], [false, 200, `${host}:${port}`]);
  });

  test("OpenAI's Agents SDK restores a workspace from a snapshot", async (t) => {
    const session = await new E2BSandboxClient({ workspacePersistence: 'snapshot' }).create();
    t.after(() => session.close());
    const id = session.state.sandboxId;
    await session.execCommand({ cmd: 'echo before >notes' });
    const snapshot = await session.persistWorkspace();
    await session.execCommand({ cmd: 'echo after >notes' });
    await session.hydrateWorkspace(snapshot);
    assert.notEqual(session.state.sandboxId, id);
    assert.match(await session.execCommand({ cmd: 'cat notes' }), /before/);
  });
});
