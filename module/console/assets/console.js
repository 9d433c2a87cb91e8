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

// again reloads the page once a node responds: the login has expired, or the node has restarted.
async function again() {
  const response = await fetch(location.href, { method: 'HEAD' }).catch(() => null)
  if (response && response.status < 500) location.reload() // 5xx comes from a load balancer with no backends
  else setTimeout(again, 1000)
}

if ('live' in document.body.dataset) {
  const lost = document.getElementById('lost')
  const events = new EventSource(location.href)
  // Behind a load balancer the new connection may go to another node, and the stream does not update the node's name.
  events.onopen = () => { if (!lost.hidden) location.reload() }
  events.onmessage = event => {
    const page = new DOMParser().parseFromString('<main>' + JSON.parse(event.data) + '</main>', 'text/html')
    children(document.getElementById('main'), page.querySelector('main'))
  }
  events.onerror = () => {
    lost.hidden = false
    if (events.readyState === EventSource.CLOSED) again() // otherwise the browser reconnects automatically
  }
  addEventListener('pagehide', () => events.close())
}
