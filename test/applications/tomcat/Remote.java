package application;

import static java.nio.charset.StandardCharsets.UTF_8;

import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.net.URLConnection;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.regex.Pattern;
import klatch.servlet.SessionLock;

/** A request to /remote, in Tomcat or Spring Boot. See ../doc.go for the commands. */
class Remote {
  static final String CONTEXT = "SPRING_SECURITY_CONTEXT";
  private static final Pattern MEMBER = Pattern.compile("\"(\\w+)\":([^,}]+)");

  /** Stands for JSON's null, since setAttribute would take Java's for a deletion. */
  private enum Null {
    VALUE;

    @Override
    public String toString() {
      return "null";
    }
  }

  private final HttpServletRequest request;
  private final HttpServletResponse response;
  private final Map<String, Object> held = new HashMap<>(); // what get has returned
  private HttpSession session;

  Remote(HttpServletRequest request, HttpServletResponse response) {
    this.request = request;
    this.response = response;
  }

  void serve() throws IOException, ServletException {
    response.setStatus(Integer.parseInt(request.getParameter("status")));
    response.setHeader("Location", "/app");
    session = request.getSession(false);
    try {
      runUntilEnd(String.valueOf(session != null));
    } catch (IOException | ServletException | RuntimeException e) {
      throw e;
    } catch (Exception e) {
      throw new ServletException(e);
    }
  }

  /** Runs a locked block. */
  Object locked(Callable<Object> block) throws Exception {
    return SessionLock.call(request, block::call);
  }

  /** Names the user without a new ID. Only Spring Security allows that. */
  void bind(String user) throws ServletException {
    throw new ServletException("a login to the container changes the ID");
  }

  /** Posts a result, and runs commands until the end of the handler or of its locked block. */
  private Object runUntilEnd(String result) throws Exception {
    Exception lastError = null;
    while (true) {
      String command = nextCommand(result);
      if (command.isEmpty() || command.equals("unlock")) {
        return null;
      }
      if (command.equals("throw")) {
        throw lastError;
      }
      try {
        Object value = run(command.split(" "));
        result = value == null ? "" : Exchange.json(value);
      } catch (Exception e) {
        lastError = e;
        result = isRefusal(e) ? "refused" : e.toString();
      }
    }
  }

  /** Compares the name of klatch's exception, because the stock stores run without that class. */
  private static boolean isRefusal(Exception e) {
    return e instanceof IllegalStateException
        || e instanceof IOException
        || e.getClass().getSimpleName().equals("KlatchException");
  }

  private String nextCommand(String result) throws IOException {
    URI uri = URI.create(System.getenv("GATE") + "/remote/" + request.getParameter("id"));
    URLConnection connection = uri.toURL().openConnection();
    connection.setDoOutput(true);
    connection.getOutputStream().write(result.getBytes(UTF_8));
    try (InputStream body = connection.getInputStream()) {
      return new String(body.readAllBytes(), UTF_8);
    }
  }

  private Object run(String[] words) throws Exception {
    if (session == null) {
      session = request.getSession();
    }
    Object result = null;
    switch (words[0]) {
      case "elsewhere" -> result = runOnNewThread(Arrays.copyOfRange(words, 1, words.length));
      case "get" -> {
        result = session.getAttribute(words[1]);
        held.put(words[1], result);
      }
      case "pop" -> {
        result = session.getAttribute(words[1]);
        session.removeAttribute(words[1]);
      }
      case "names" -> result = names(session);
      case "values" -> result = values(session);
      case "set" -> session.setAttribute(words[1], parse(words[2]));
      case "alter" -> fill(held.get(words[1]), words[2]);
      case "edit" -> Exchange.markChanged(session, words[1], fill(held.get(words[1]), words[2]));
      case "reassign" -> session.setAttribute(words[1], held.get(words[1]));
      case "delete" -> session.removeAttribute(words[1]);
      case "clear" -> names(session).forEach(session::removeAttribute);
      case "save" -> response.flushBuffer(); // a servlet has no other way, and this works only once
      case "lock" -> locked(() -> runUntilEnd(""));
      case "user" -> result = request.getRemoteUser();
      case "bind" -> bind(words[1]);
      case "logout" -> logout();
      case "destroy" -> session.invalidate();
      case "rotate", "login" -> rotate(words[0].equals("login"), words[1]);
      case "timeout" -> session.setMaxInactiveInterval(Integer.parseInt(words[1]));
      case "describe" -> result = describe(session);
      default -> throw new IllegalArgumentException(words[0]);
    }
    return result;
  }

  private Object runOnNewThread(String[] words) throws Exception {
    var task = new FutureTask<>(() -> run(words));
    new Thread(task).start();
    return task.get();
  }

  private void rotate(boolean login, String user) throws ServletException {
    if (response.isCommitted()) {
      return; // too late for a new cookie
    }
    request.changeSessionId();
    if (login && request.getRemoteUser() == null) {
      request.login(user, "secret");
    }
  }

  /** Spring Security's own logout would also invalidate the session. */
  private void logout() throws ServletException {
    if (session.getAttribute(CONTEXT) != null) {
      session.removeAttribute(CONTEXT);
    } else if (request.getRemoteUser() != null) {
      request.logout();
    }
  }

  private Map<String, Object> describe(HttpSession session) {
    return Map.of(
        "id", session.getId(),
        "new", session.isNew(),
        "created", session.getCreationTime(),
        "timeout", session.getMaxInactiveInterval(),
        "user", String.valueOf(request.getRemoteUser()));
  }

  private static List<String> names(HttpSession session) {
    List<String> names = Collections.list(session.getAttributeNames());
    names.remove(CONTEXT);
    return names;
  }

  private static Map<String, Object> values(HttpSession session) {
    Map<String, Object> values = new TreeMap<>();
    names(session).forEach(name -> values.put(name, session.getAttribute(name)));
    return values;
  }

  /** Parses JSON without arrays, fractions, escapes and nested objects. */
  private static Object parse(String json) {
    return switch (json.charAt(0)) {
      case '{' -> fill(new TreeMap<>(), json);
      case '"' -> json.substring(1, json.length() - 1);
      case 't', 'f' -> Boolean.valueOf(json);
      case 'n' -> Null.VALUE;
      default -> Integer.valueOf(json);
    };
  }

  /** Replaces the entries of a map with the members of a JSON object. */
  @SuppressWarnings("unchecked")
  private static Object fill(Object map, String json) {
    var members = (Map<String, Object>) map;
    members.clear();
    MEMBER.matcher(json).results().forEach(m -> members.put(m.group(1), parse(m.group(2))));
    return members;
  }
}
