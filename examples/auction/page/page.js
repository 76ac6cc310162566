/**
 * Shows the bids of the selected lot through an EventSource, and polls the overview of all lots. A browser opens only six
 * HTTP/1.1 connections to a server across all tabs, so a feed for each lot would leave no connection for placing a bid.
 */
const find = (selector) => document.querySelector(selector)
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
const dollars = (price) => `$${price.toLocaleString('en-US')}`
const { bidder, price } = find('form').elements

/** `append` inserts strings as text, so a bidder's name never becomes HTML. */
function element(tag, ...children) {
  const created = document.createElement(tag)
  created.append(...children)
  return created
}

const lots = await (await fetch('lots')).json()
const selected = lots.find((lot) => location.search === `?${lot}`) ?? lots[0]

/** The latest view of each card, and of the main panel. */
const views = new Map()

function statusOf({ isSold, closesAt }) {
  if (isSold) return 'Sold'
  if (closesAt === null) return 'Open for bids'
  const seconds = Math.ceil((closesAt - Date.now()) / 1_000)
  return seconds > 0 ? `Closes in ${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, '0')}` : 'Closing…'
}

function showCountdowns() {
  for (const [parent, view] of views) {
    const timer = parent.querySelector('[role=timer]')
    timer.textContent = statusOf(view)
    timer.classList.toggle('closing', view.closesAt !== null && view.closesAt - Date.now() <= 10_000)
  }
}

function showBids(list, bids) {
  const rows = bids.map((bid) => element('li', element('bdi', bid.bidder), element('b', dollars(bid.price))))
  list.replaceChildren(...rows.reverse())
}

function showSummary(parent, view) {
  const { bids, servedBy } = view
  views.set(parent, view)
  showCountdowns()
  parent.querySelector('strong').textContent = dollars(bids.at(-1)?.price ?? 0)
  parent.querySelector('mark').textContent = servedBy
  // The hues range from green to violet, because red would look like a failure.
  parent.style.setProperty('--hue', 80 + ((servedBy.split('-')[1] * 131) % 210))
}

async function poll(lot, card) {
  for (;;) {
    const view = await fetch(`lots/${lot}`)
      .then((response) => response.json())
      .catch(() => ({}))
    if (view.bids) showSummary(card, view)
    await sleep(1_000)
  }
}

function watch(lot, card) {
  const feed = new EventSource(`lots/${lot}/feed`)
  // Each event has the whole lot, so the page misses nothing while it reconnects.
  feed.onmessage = ({ data }) => {
    const view = JSON.parse(data)
    for (const parent of [card, find('main')]) showSummary(parent, view)
    find('#lot').textContent = `${lot}, round ${view.round}`
    showBids(find('#bids'), view.bids)
    showBids(find('#winners'), view.winners)
    find('#connection').textContent = '● Live'
    price.placeholder = (view.bids.at(-1)?.price ?? 0) + 10
  }
  feed.onerror = () => {
    find('#connection').textContent = '○ Reconnecting…'
    // An EventSource stops reconnecting after an error status, such as a proxy's 502, so the page opens a new one.
    if (feed.readyState === EventSource.CLOSED) setTimeout(() => watch(lot, card), 2_000 + 3_000 * Math.random())
  }
  // A page in the back/forward cache must not keep its connection.
  window.onpagehide = () => feed.close()
}

/** After a network error or a 5xx status, the bid may have been saved. Sending it again with the same ID is safe. */
async function placeBid(bid) {
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(bid) }
  for (;;) {
    const response = await fetch(`lots/${selected}/bids`, request).catch(() => undefined)
    if (response?.ok) return `Your bid of ${dollars(bid.price)} was accepted.`
    if (response?.status < 500) {
      const problem = await response.json()
      return problem.issues?.[0].message ?? problem.detail ?? problem.title
    }
    await sleep(1_000)
  }
}

find('form').onsubmit = async (event) => {
  event.preventDefault()
  find('button').disabled = true
  find('output').value = 'Sending…'
  const round = views.get(find('main'))?.round ?? 1
  const bid = { id: crypto.randomUUID(), round, bidder: bidder.value, price: Number(price.value || price.placeholder) }
  find('output').value = await placeBid(bid)
  find('button').disabled = false
  price.value = ''
}

addEventListener('pageshow', ({ persisted }) => persisted && location.reload())
find('#lot').textContent = selected
setInterval(showCountdowns, 250)
for (const lot of lots) {
  const timer = find('main [role=timer]').cloneNode()
  const card = element('a', element('h2', lot), element('strong', '–'), timer, element('mark', '…'))
  card.href = `?${lot}`
  find('nav').append(card)
  if (lot === selected) {
    card.setAttribute('aria-current', 'page')
    watch(lot, card)
  } else void poll(lot, card)
}
