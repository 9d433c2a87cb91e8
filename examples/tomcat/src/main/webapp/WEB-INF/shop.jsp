<%-- Without session="false", a JSP stores a new session for every crawler and health check. --%>
<%@ page contentType="text/html; charset=UTF-8" session="false" trimDirectiveWhitespaces="true" %>
<%@ taglib prefix="c" uri="jakarta.tags.core" %>
<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8" />
    <meta name="viewport" content="width=device-width, initial-scale=1" />
    <title>Corner Café</title>
    <link rel="icon" href="data:," />
    <link rel="stylesheet" href="/shop.css" />
  </head>
  <body>
    <header>
      <h1>Corner Café</h1>
      <p class="server">Served by Tomcat <b id="server"><c:out value="${server}" /></b></p>
      <p class="intro">Fill your cart, stop this server, and reload. Your session is in klatch, so nothing is lost.</p>
    </header>
    <main>
      <form class="products" method="post" action="/cart/add">
        <c:forEach var="product" items="${products}">
          <article class="card ${product.id}">
            <h2>${product.name}</h2>
            <span>€${product.price}</span>
            <button id="add-${product.id}" name="item" value="${product.id}"
                    aria-label="Add ${product.name}">Add</button>
          </article>
        </c:forEach>
      </form>
      <aside>
        <form class="card" method="post" action="/cart/remove">
          <h2>Your cart <span id="cart-count" class="badge">${cart.count}</span></h2>
          <ul>
            <c:forEach var="product" items="${cart.products}">
              <li>
                <span><b id="quantity-${product.id}">${cart.quantity(product)}</b> × ${product.name}</span>
                <button id="remove-${product.id}" class="quiet" name="item" value="${product.id}"
                        aria-label="Remove one ${product.name}">−</button>
              </li>
            </c:forEach>
          </ul>
          <p class="total">Total <b id="total">€${cart.total}</b></p>
        </form>
        <c:if test="${not empty user}">
          <form class="card" method="post" action="/logout">
            <h2>Hello, <span id="user"><c:out value="${user}" /></span></h2>
            <h3>
              Your devices
              <span id="device-count" class="badge">${empty devices ? 'unavailable' : devices.size()}</span>
            </h3>
            <ul id="devices">
              <c:forEach var="device" items="${devices}">
                <li class="${device.current ? 'current' : ''}">
                  ${device.current ? 'This device' : 'Another device'}
                  <small>since ${timeFormat.format(device.loginTime)} UTC</small>
                </li>
              </c:forEach>
            </ul>
            <p class="row">
              <button id="logout" class="quiet">Log out</button>
              <button id="logout-everywhere" formaction="/logout-everywhere">Log out everywhere</button>
            </p>
            <small>To add a device, log in with the same name in a private window.</small>
          </form>
        </c:if>
        <c:if test="${empty user}">
          <form id="login" class="card" method="post" action="/login">
            <h2>Log in</h2>
            <p class="row">
              <input name="user" aria-label="Your name" placeholder="Your name"
                     maxlength="64" pattern=".*\S.*" required />
              <button>Log in</button>
            </p>
            <small>This demo has no passwords: anyone can log in with any name.</small>
          </form>
        </c:if>
      </aside>
    </main>
  </body>
</html>
