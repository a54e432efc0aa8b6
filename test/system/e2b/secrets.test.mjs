// These tests use stored secrets and rules that add headers, in the internet of network_test.go. Its cluster lacks e2b_host_lists.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';

import { Sandbox, Secret, SecretNotFoundError, create, printed, until } from './sdk.mjs';

const [imageWithCurl] = process.argv.slice(2);
const adding = (...each) => each.map((headers) => ({ transform: { headers } }));

// sent returns the header X-Token that each host gets from curl, which sends "own". The hosts that get no headers have
// certificates of the test's own authority, so curl checks only the others.
async function sent(box, hosts, unchecked = '') {
  const curl = (flags) => (host) => `curl -sS ${flags} -H 'X-Token: own' https://${host}/token || echo failed`;
  const words = (text) => text.split(' ').filter(Boolean);
  return (await printed(box, [...words(hosts).map(curl('--fail')), ...words(unchecked).map(curl('--insecure'))].join('; '))).split('\n');
}

describe('secrets', { concurrency: true }, () => {
  test('they are created, updated, listed and destroyed', async () => {
    const made = await Secret.create('List-B', 'one', { metadata: { team: 'web' } });
    assert.deepEqual([made.name, made.version, made.metadata], ['list-b', 1, { team: 'web' }]);
    await assert.rejects(Secret.create('list-b', 'one'), /409.*exists already/);
    const updated = await Secret.update(made.secretId, 'two');
    assert.deepEqual(updated, { ...made, version: 2, updatedAt: updated.updatedAt });
    assert.deepEqual(await Secret.getInfo('LIST-B'), updated);

    await Promise.all(['list-c', 'list-a'].map((name) => Secret.create(name, 'one')));
    const pages = [];
    for (const list = Secret.list({ limit: 2 }); list.hasNext; ) pages.push((await list.nextItems()).map((s) => s.name));
    assert.deepEqual(pages[0], ['list-a', 'list-b']);
    assert.deepEqual(pages.flat().filter((name) => name.startsWith('list-')), ['list-a', 'list-b', 'list-c']);

    for (const existed of [true, false]) assert.deepEqual([await Secret.exists('list-b'), await Secret.destroy('list-b')], [existed, existed]);
    await assert.rejects(Secret.update('list-b', 'three'), SecretNotFoundError);
  });

  test('a header has the present value of its secret, also in a fork and after a pause', async (t) => {
    await Secret.create('token', 'first');
    const rules = { 'site.test': adding({ 'x-token': 'overridden' }, { 'X-Token': `Bearer ${Secret.fill('token')}` }), '*.other.test': adding({ 'X-Token': 'literal' }) };
    const box = await create(t, imageWithCurl, { network: { rules } });
    assert.deepEqual(await sent(box, 'site.test www.other.test', 'other.test www.site.test'), ['Bearer first', 'literal', 'own', 'own']);

    await Secret.update('token', 'second');
    await until('the new value is sent', async () => (await sent(box, 'site.test'))[0] === 'Bearer second');

    await box.pause();
    await Secret.update('token', 'third');
    const [fork] = await box.fork();
    t.after(() => fork.kill());
    await box.connect();
    for (const each of [box, fork]) assert.deepEqual(await sent(each, 'site.test www.other.test'), ['Bearer third', 'literal']);

    await Secret.destroy('token');
    await until('requests that need the secret fail', async () => (await sent(box, 'site.test'))[0] === 'failed');
  });

  test('an update replaces, keeps or clears the rules, which allow no host', async (t) => {
    const box = await create(t, imageWithCurl, { network: { rules: { 'site.test': [] } } });
    await box.updateNetwork({ rules: { 'site.test': adding({ 'X-Token': 'one' }) } });
    assert.deepEqual(await sent(box, 'site.test', 'other.test'), ['one', 'own']);
    await box.updateNetwork({ rules: { 'other.test': adding({ 'X-Token': 'two' }) } });
    assert.deepEqual(await sent(box, 'other.test', 'site.test'), ['two', 'own']);

    const { network } = await box.getInfo();
    assert.deepEqual(network.rules, { 'other.test': adding({ 'X-Token': '${e2b.hidden}' }) });
    await box.updateNetwork({ ...network, allowOut: ['site.test'], denyOut: ['0.0.0.0/0'] });
    assert.deepEqual(await sent(box, 'other.test'), ['failed']);
    await box.updateNetwork(network);
    assert.deepEqual(await sent(box, 'other.test'), ['two']);

    await box.updateNetwork({});
    assert.deepEqual(await sent(box, '', 'other.test'), ['own']);
  });

  test('iam puts a token into headers but not into the sandbox, and a fork gets its own', async (t) => {
    const iam = { tokens: { aws: Secret.iamToken({ audience: 'sts.amazonaws.com', tokenType: 'JWT-SVID' }) } };
    const transform = (given) => ({ headers: { 'X-Token': given.iam.tokens.aws } });
    const box = await create(t, imageWithCurl, { iam, network: { rules: { 'site.test': [{ transform }] } } });
    const [fork] = await box.fork();
    t.after(() => fork.kill());
    await box.updateNetwork({ rules: { 'other.test': [{ transform }] } });
    for (const [each, host] of [[box, 'other.test'], [fork, 'site.test']]) {
      const [token] = await sent(each, host);
      const claims = JSON.parse(Buffer.from(token.split('.')[1], 'base64url'));
      assert.equal(claims.aud, 'sts.amazonaws.com');
      assert.match(claims.sub, /^spiffe:/);
      assert.ok(each.sandboxId.includes(claims.task_id), `${each.sandboxId} has a token of ${claims.task_id}`);
      assert.equal(await printed(each, 'ls /.ecs/identity 2>/dev/null; printenv AWS_ROLE_SESSION_NAME; true'), '');
    }
  });

  test('an unknown secret and the first rule of a sandbox are refused', async (t) => {
    const rules = { 'site.test': adding({ 'X-Token': Secret.fill('absent') }) };
    await assert.rejects(Sandbox.create({ network: { rules } }), /400.*there is no secret absent/);
    const box = await create(t);
    await assert.rejects(box.updateNetwork({ rules }), /created without rules that add headers/);
  });
});
