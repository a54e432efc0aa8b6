// In these tests the default template of E2B's code interpreter is busybox, on which a build is quick.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { create, printed, Template } from './sdk.mjs';

const name = 'code-interpreter-v1';

test('the settings define the default template, which needs Python', async (t) => {
  const box = await create(t);
  const { templateId, memoryMB } = await box.getInfo();
  assert.deepEqual([templateId, memoryMB], [name, 600]);
  await assert.rejects(box.runCode('1', { requestTimeoutMs: 0 }), /needs Python/); // the SDK would leave its timer running
});

test('a team can build on the default template, and replace it', async (t) => {
  await Template.build(Template().fromTemplate(name).runCmd('echo built >note'), name);
  assert.equal(await printed(await create(t), 'cat note'), 'built');
});
