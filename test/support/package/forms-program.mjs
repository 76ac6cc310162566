/**
 * Makes a call between two nodes, sends forms and uploads to a gateway, and prints the outcomes as JSON. The argument
 * `import` or `require` says how the program loads the installed package.
 */
import { createRequire } from 'node:module'

const load = process.argv[2] === 'require' ? createRequire(import.meta.url) : (name) => import(name)
const { createNode, defineService, method } = await load('shoal')
const { createGateway } = await load('shoal/http')
const { z } = await load('zod')

const HANG_MS = 20_000
const Profiles = defineService(
  'profiles',
  { version: '1.0.0' },
  {
    greet: method({ http: 'POST /greetings', input: z.object({ name: z.string() }), output: z.string() }),
    addPhoto: method({ http: 'POST /photos', upload: true, input: z.object({}), output: z.number() }),
  },
)

const options = { cluster: `fresh-${process.pid}`, bind: '127.0.0.1:0' }
const provider = await createNode(options)
await provider.provide(Profiles, {
  greet: ({ name }) => `Hello, ${name}`,
  addPhoto: async (_input, bytes) => Buffer.concat(await Array.fromAsync(bytes)).length,
})
const web = await createNode({ ...options, seeds: [provider.address] })
await web.waitForServices([Profiles])
const gateway = createGateway(web, [Profiles], { forms: true })

function post(path, body, headers) {
  const outcome = gateway
    .fetch(new Request(`http://localhost${path}`, { method: 'POST', body, headers }))
    .then(async (response) => `${response.status} ${await response.text()}`)
  return Promise.race([outcome, new Promise((resolve) => setTimeout(resolve, HANG_MS, 'no response').unref())])
}

function formOf(name, value) {
  const form = new FormData()
  form.append(name, value)
  return form
}

const photo = 'p'.repeat(300_000)
const handWritten = `--cut\r\nContent-Disposition: form-data; name="photo"; filename="a.png"\r\n\r\n${photo}\r\n--cut--`
const outcomes = {
  call: await web.stub(Profiles).greet({ name: 'Ada' }),
  urlEncodedForm: await post('/greetings', new URLSearchParams({ name: 'Ada' })),
  multipartForm: await post('/greetings', formOf('name', 'Ada')),
  rawUpload: await post('/photos', photo, { 'content-type': 'image/png' }),
  formUpload: await post('/photos', formOf('photo', new File([photo], 'a.png'))),
  formUploadWithoutFinalLineBreak: await post('/photos', handWritten, {
    'content-type': 'multipart/form-data; boundary=cut',
  }),
  oversizedPartHeader: await post('/photos', formOf('photo', new File([photo], 'a'.repeat(20_000)))),
}
console.log(JSON.stringify(outcomes))
await Promise.all([web.close(), provider.close()])
