/** Classes of real libraries and of an application, and their registration as application types. */
import { ObjectId } from 'bson'
import { Decimal } from 'decimal.js'
import { Temporal } from 'temporal-polyfill'
import type { ApplicationType } from '../../../src/index.ts'

export class Money {
  readonly amount: Decimal

  constructor(amount: Decimal) {
    this.amount = amount
  }

  toJSON(): unknown {
    return { amount: this.amount }
  }

  static from({ amount }: { amount: Decimal }): Money {
    if (amount.isNegative()) throw new RangeError('the amount is negative')
    return new Money(amount)
  }
}

export const types: Record<string, ApplicationType> = {
  Decimal: { class: Decimal, from: (text) => new Decimal(text) },
  ObjectId: { class: ObjectId, from: (hex: string) => new ObjectId(hex) },
  PlainDate: { class: Temporal.PlainDate, from: Temporal.PlainDate.from },
  Money: { class: Money, from: Money.from },
}

export const money = (amount: number): Money => new Money(new Decimal(amount))

export const invoice: object = {
  id: new ObjectId('65f0c0ffee0123456789abcd'),
  due: Temporal.PlainDate.from('2027-01-31'),
  rate: new Decimal('0.1000000000000000000001'),
  total: money(19.99),
}

export const invoiceAsJson: object = JSON.parse(JSON.stringify(invoice))
