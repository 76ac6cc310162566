/** How the input of a call is built from the fields of a form. */
import { expect, it } from 'vitest'
import { z } from 'zod'
import { inputOf } from '../../../../src/http/input/input.ts'
import { Form, pairsOf } from '../../../../src/http/input/params.ts'
import { routesOf } from '../../../../src/http/routes.ts'
import { defineService, method } from '../../../../src/index.ts'

it('a checkbox that has a hidden field of the same name is one boolean, but only in a form', () => {
  const save = method({ http: 'POST /', input: z.object({ isOn: z.boolean() }) })
  const [route] = routesOf([defineService('settings', { version: '1.0.0' }, { save })])
  const ofForm = (encoded: string): unknown =>
    inputOf(route!, { segments: [''], query: '', body: new Form(pairsOf(encoded)) })
  for (const checked of ['isOn=0&isOn=1', 'isOn=true&isOn=false', 'isOn=&isOn=on'])
    expect(ofForm(checked)).toEqual({ isOn: true })
  expect(ofForm('isOn=0')).toEqual({ isOn: false })
  expect(inputOf(route!, { segments: [''], query: 'isOn=0&isOn=1', body: undefined })).toEqual({ isOn: ['0', '1'] })
})
