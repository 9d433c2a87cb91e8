package application;

import static java.util.stream.Collectors.joining;

import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.net.URI;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ThreadLocalRandom;
import java.util.regex.Pattern;

/** A request to /app, /list or /object, in Tomcat or Spring Boot. See ../doc.go for the routes. */
record Exchange(HttpServletRequest request, HttpServletResponse response) {
  private static final Pattern NUMBERED = Pattern.compile("a\\d+");

  void serve() throws IOException, ServletException {
    String atBalancer = request.getHeader("Came"); // as in "t=1700000000000000"
    long came = atBalancer == null ? now() : Long.parseLong(atBalancer.substring("t=".length()));
    boolean create = request.getMethod().equals("POST");
    HttpSession session = request.getSession(create);
    if (!create && (session == null || session.getAttribute("created") == null)) {
      response.setStatus(HttpServletResponse.SC_NOT_FOUND);
      return;
    }
    long began = now();
    sleep();
    pass(request.getParameter("gate"));

    Map<String, Object> body;
    try {
      change(session);
      body = describe(session);
      if (request.getMethod().equals("DELETE")) {
        session.invalidate();
      }
    } catch (IllegalStateException invalidatedMeanwhile) {
      response.setStatus(HttpServletResponse.SC_CONFLICT);
      return;
    }
    body.putAll(Map.of("came", came, "began", began, "ended", now()));
    respond(create ? HttpServletResponse.SC_CREATED : HttpServletResponse.SC_OK, body);
  }

  /** Waits at the gate, and then gives the request a new session ID for a login. */
  HttpSession renewSession() throws IOException {
    pass(request.getParameter("gate"));
    HttpSession old = request.getSession(false);
    if (old != null && "1".equals(request.getParameter("flush"))) {
      old.invalidate();
    } else if (old != null) {
      request.changeSessionId();
    }
    return request.getSession();
  }

  private void change(HttpSession session) {
    String name = request.getParameter("name");
    String value = request.getParameter("value");
    switch (request.getMethod() + " " + request.getRequestURI().replace("/locked", "")) {
      case "POST /app" -> {
        session.setAttribute("created", number("attributes", 10));
        for (int i = 0; i < number("attributes", 10); i++) {
          session.setAttribute("a" + i, randomText(number("size", 100)));
        }
      }
      case "PUT /app" -> set(session, name, value);
      case "PUT /list" -> {
        List<String> list = attribute(session, "list", new ArrayList<>());
        list.add(value);
        markChanged(session, "list", list);
      }
      case "PUT /object" -> {
        Map<String, String> object = attribute(session, "object", new HashMap<>());
        object.put(name, value);
        markChanged(session, "object", object);
      }
      default -> {}
    }
  }

  /** Has a change in place saved. Spring Session needs an assignment for that, but Tomcat does not. */
  static void markChanged(HttpSession session, String name, Object object) {
    if (Boolean.getBoolean("onSpringSession")) {
      session.setAttribute(name, object);
    }
  }

  private void set(HttpSession session, String name, String value) {
    if (name == null) {
      name = "a" + ThreadLocalRandom.current().nextInt((int) session.getAttribute("created"));
    }
    if (request.getParameter("add") != null) {
      session.setAttribute(name, attribute(session, name, 0) + number("add", 0));
    } else if (value != null) {
      session.setAttribute(name, value);
    } else {
      session.setAttribute(name, randomText(Math.max(attribute(session, name, "").length(), 16)));
    }
  }

  /** Returns an attribute, after setting it if it is absent. */
  @SuppressWarnings("unchecked")
  private static <T> T attribute(HttpSession session, String name, T initial) {
    if (session.getAttribute(name) == null) {
      session.setAttribute(name, initial);
    }
    return (T) session.getAttribute(name);
  }

  private Map<String, Object> describe(HttpSession session) {
    Map<String, Object> body = new HashMap<>();
    body.put("node", System.getenv("NAME"));
    body.put("user", Objects.toString(request.getRemoteUser(), ""));
    if (!request.getMethod().equals("PUT")) {
      body.put("attributes", countNumbered(session));
      body.put("list", session.getAttribute("list"));
      body.put("object", session.getAttribute("object"));
    }
    String name = request.getParameter("name");
    if (name != null) {
      body.put("value", Objects.toString(session.getAttribute(name), null));
    }
    return body;
  }

  private void respond(int status, Map<String, Object> body) throws IOException {
    if (request.getParameter("redirect") != null) {
      response.sendRedirect("/app");
      return;
    }
    response.setStatus(status);
    response.setContentType("application/json;charset=UTF-8");
    if (request.getParameter("stream") != null) {
      response.getWriter().print(' ');
      response.flushBuffer();
      pass(request.getParameter("stream"));
    }
    response.getWriter().print(json(body));
  }

  private void sleep() throws ServletException {
    try {
      if (request.getParameter("sleep") != null) {
        Thread.sleep(number("sleep", 0));
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new ServletException(e);
    }
  }

  /** Waits until the test opens the gate, if there is one. */
  static void pass(String gate) throws IOException {
    if (gate != null) {
      URI.create(System.getenv("GATE") + "/" + gate).toURL().openStream().close();
    }
  }

  private int number(String parameter, int fallback) {
    String text = request.getParameter(parameter);
    return text == null ? fallback : Integer.parseInt(text);
  }

  private static long countNumbered(HttpSession session) {
    List<String> names = Collections.list(session.getAttributeNames());
    return names.stream().filter(NUMBERED.asMatchPredicate()).count();
  }

  private static String randomText(int size) {
    char[] text = new char[size];
    for (int i = 0; i < size; i++) {
      text[i] = (char) ThreadLocalRandom.current().nextInt('a', 'z' + 1);
    }
    return new String(text);
  }

  /** Encodes a value whose strings have no control characters. */
  static String json(Object value) {
    if (value instanceof Map<?, ?> map) {
      return map.entrySet().stream()
          .map(entry -> json(entry.getKey()) + ":" + json(entry.getValue()))
          .collect(joining(",", "{", "}"));
    }
    if (value instanceof List<?> list) {
      return list.stream().map(Exchange::json).collect(joining(",", "[", "]"));
    }
    if (value instanceof String text) {
      return '"' + text.replace("\\", "\\\\").replace("\"", "\\\"") + '"';
    }
    return String.valueOf(value);
  }

  private static long now() {
    return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
  }
}
