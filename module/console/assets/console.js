// Applies server-sent updates to the page. Only differences are patched, which preserves focus, selection and open menus.
'use strict'

function update(old, now) {
  if (old.nodeType !== now.nodeType || old.nodeName !== now.nodeName || old.id !== now.id) {
    old.replaceWith(now)
    return
  }
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== now.data) old.data = now.data
    return
  }
  for (const { name, value } of now.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value)
  }
  for (const { name } of [...old.attributes]) {
    if (!now.hasAttribute(name) && name !== 'open') old.removeAttribute(name)
  }
  children(old, now)
}

function children(old, now) {
  const before = [...old.childNodes]
  const after = [...now.childNodes]
  after.forEach((child, i) => before[i] ? update(before[i], child) : old.append(child))
  before.slice(after.length).forEach(child => child.remove())
}

// silence is how long a live page waits for an event, in milliseconds. The node sends one every second.
const silence = 5000

// again reloads the page once a node responds. Behind a load balancer, that may be another node.
async function again() {
  const response = await fetch(location.href, { method: 'HEAD', signal: AbortSignal.timeout(silence) }).catch(() => null)
  if (response && response.status < 500) location.reload() // 5xx comes from a load balancer with no backends
  else setTimeout(again, 1000)
}

// follow keeps the page up to date, or says that it is not. The connection to a frozen node reports no error.
function follow() {
  const events = new EventSource(location.href)
  let timer
  function lose() {
    clearTimeout(timer)
    events.close()
    document.getElementById('lost').hidden = false
    setTimeout(again, 1000)
  }
  function wait() {
    clearTimeout(timer)
    timer = setTimeout(lose, silence)
  }
  events.onmessage = event => {
    const page = new DOMParser().parseFromString('<main>' + JSON.parse(event.data) + '</main>', 'text/html')
    children(document.getElementById('main'), page.querySelector('main'))
    wait()
  }
  events.addEventListener('heartbeat', wait)
  events.onerror = lose
  // A browser may end the stream when the visitor follows a link. The reload would then cancel that navigation.
  addEventListener('beforeunload', () => { events.onerror = null })
  addEventListener('pagehide', () => events.close())
  wait()
}

if ('live' in document.body.dataset) follow()

// The second click of a double click can land on the question that the first has opened.
document.querySelector('#question button')?.addEventListener('click', event => { if (event.detail > 1) event.preventDefault() })

// Going back may restore a page from the browser's memory, with old figures or with a session's revealed values. But a
// reload would empty a purge form that the visitor has filled in.
addEventListener('pageshow', event => {
  const fields = [...document.querySelectorAll('form[method=get][action^="/cache/"] input')]
  if (event.persisted && fields.every(field => field.value === field.defaultValue)) location.reload()
})
