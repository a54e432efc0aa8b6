// evaluation_test.go runs this program. It makes a template of each image, and then uses each in several sandboxes at once.
import assert from 'node:assert/strict';
import { Sandbox, Template, printed } from './sdk.mjs';

const { images, sandboxes, atOnce, checkBase } = JSON.parse(process.argv[2]);

async function forEachImage(what, work) {
  const began = Date.now();
  const queue = Object.entries(images).values();
  await Promise.all(Array.from({ length: atOnce }, async () => {
    for (const [name, image] of queue) {
      await work(name, image).catch((cause) => { throw new Error(`${what} of ${name} failed`, { cause }); });
    }
  }));
  console.log(`${what} of all images took ${Math.round((Date.now() - began) / 1000)} s`);
}

// Each sandbox hashes its share of the image's own files.
async function use(name, share) {
  const box = await Sandbox.create(name, { allowInternetAccess: false });
  const got = await printed(box, `set -e; ${checkBase}; cat /built; ls -d /case*; ls $(cut -c 35- /${name}/sums) >/dev/null
    awk 'NR % ${sandboxes} == ${share}' /${name}/sums | md5sum -c >&2`);
  assert.equal(got, `${name}\n/${name}`);
  await box.kill();
}

await forEachImage('the builds', (name, image) => Template.build(Template().fromImage(image).runCmd(`echo ${name} >/built`), name, { cpuCount: 1, memoryMB: 128 }));
await forEachImage('the sandboxes', (name) => Promise.all(Array.from({ length: sandboxes }, (_, share) => use(name, share))));
