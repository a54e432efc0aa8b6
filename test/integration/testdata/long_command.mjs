// Runs commands of 90 s with the defaults of the official client, which gives up on a call after 60 s.
import assert from 'node:assert/strict'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'

const [ecsctl, image] = process.argv.slice(1)
const client = new Client({ name: 'test', version: '1' })
await client.connect(new StdioClientTransport({ command: ecsctl, args: ['mcp', '--image', image], env: process.env }))
await client.listTools() // from now on the client checks answers against their schemas

async function call(name, args, options) {
  const result = await client.callTool({ name, arguments: args }, undefined, options)
  assert.ok(!result.isError, result.content[0].text)
  return result.structuredContent
}

async function runLong(where, options) {
  let answer = await call('run_command', { ...where, command: 'echo begun; sleep 90; echo done; exit 3' }, options)
  assert.deepEqual([answer.running, answer.exit_code, answer.stdout], [true, undefined, 'begun\n'])
  let rest = ''
  while (answer.running) {
    answer = await call('wait_command', { command_id: answer.command_id }, options)
    rest += answer.stdout
  }
  assert.deepEqual([answer.exit_code, rest], [3, 'done\n'])
}

try {
  const { sandbox } = await call('open_sandbox', {})
  await call('run_command', { sandbox, command: 'echo hi >/tmp/index.html; httpd -f -v -p 127.0.0.1:8000 -h /tmp &' })
  let notifications = 0
  await Promise.all([
    runLong({ sandbox }),
    runLong({}, { onprogress: () => notifications++ }),
    call('run_command', { sandbox, command: 'httpd -f -p 127.0.0.1:8001 -h /tmp; true' }),
  ])
  assert.ok(notifications > 1)
  const served = await call('run_command', { sandbox, command: 'wget -qO- 127.0.0.1:8000; wget -qO- 127.0.0.1:8001' })
  assert.equal(served.stdout, 'hi\nhi\n')
} finally {
  await client.close()
}
