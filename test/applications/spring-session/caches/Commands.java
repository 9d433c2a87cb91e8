package caches;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.springframework.cache.Cache;

/** Gets the test's commands for the handlers below /cache. See ../../doc.go. */
final class Commands {
  private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  private static final ObjectMapper JSON = new ObjectMapper();

  record Command(String id, String op, String cache, List<String> args, Map<String, Object> values) {
    /**
     * Returns the keys of translations, such as 12/de, or else all other keys. Spring evicts each key on its own, so a
     * translation must go after its page. In between, a request could otherwise translate the old page, and cache that.
     */
    List<String> keys(boolean translations) {
      return args.stream().filter(key -> key.contains("/") == translations).toList();
    }
  }

  /** Runs a command that has one key and no load function, and returns its result. It blocks. */
  static Map<String, Object> runOnKey(Cache cache, Command command) {
    String key = command.args().get(0);
    if (command.op().equals("peek")) {
      Object value = cache.get(key, Object.class);
      return value == null ? Map.of() : Map.of(key, value);
    }
    boolean succeeded = switch (command.op()) {
      case "set" -> {
        cache.put(key, command.values().get(key));
        yield true;
      }
      case "add" -> cache.putIfAbsent(key, command.values().get(key)) == null;
      case "delete" -> cache.evictIfPresent(key);
      default -> throw new UnsupportedOperationException(command.op());
    };
    return succeeded ? Map.of(key, Map.of()) : Map.of();
  }

  /** Posts a message, and returns the next command. */
  static CompletableFuture<Command> post(String id, Map<String, ?> message) {
    var request = HttpRequest.newBuilder(URI.create(System.getenv("GATE") + "/" + id))
        .POST(BodyPublishers.ofString(JSON.valueToTree(message).toString()));
    return HTTP.sendAsync(request.build(), BodyHandlers.ofString()).thenApply(response -> {
      try {
        return JSON.readValue(response.body(), Command.class);
      } catch (IOException e) {
        throw new UncheckedIOException(e);
      }
    });
  }
}
