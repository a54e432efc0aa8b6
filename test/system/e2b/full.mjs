// full_test.go runs this program on an empty cluster that has room for as many sandboxes as its argument says.
import assert from 'node:assert/strict';

assert.match(process.env.E2B_API_URL ?? '', /^https?:\/\/127\.0\.0\.1:/);
const { Sandbox } = await import(process.env.ECS_TEST_SDK);
const room = Number(process.argv[2]);

const tries = await Promise.allSettled(Array.from({ length: room + 2 }, () => Sandbox.create({ allowInternetAccess: false })));
const boxes = tries.flatMap((t) => t.value ?? []);
const refusals = tries.flatMap((t) => t.reason ?? []);
assert.equal(boxes.length, room, String(refusals));
for (const refusal of refusals) {
  assert.equal(refusal.name, 'ServiceBusyError');
  assert.match(refusal.message, /the cluster is full.*it needs 10m CPU and 64 MiB/);
}

// Unlike the SDK, this makes only one try.
const create = () => fetch(`${process.env.E2B_API_URL}/v2/sandboxes`, {
  method: 'POST',
  headers: { 'X-API-Key': process.env.E2B_API_KEY, 'Idempotency-Key': 'once' },
  body: '{"allow_internet_access":false}',
});
const refused = await create();
assert.equal(refused.status, 503);
assert.equal(refused.headers.get('Retry-After'), '1'); // it is longer after a wait for a machine
await boxes[0].kill();
const accepted = await create();
assert.equal(accepted.status, 201, await accepted.text());
