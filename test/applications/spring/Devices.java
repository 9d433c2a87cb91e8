package application;

import jakarta.servlet.http.HttpServletRequest;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.springframework.util.ReflectionUtils;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/** Logs a user's other devices out through Spring Session, on a thread that serves no request. */
@RestController
class Devices {
  @PostMapping("/end-others")
  void endOthers(HttpServletRequest request) {
    Object sessions = request.getAttribute("org.springframework.session.SessionRepository");
    String user = request.getRemoteUser();
    String own = request.getSession().getId();
    Runnable job =
        () -> {
          for (Object id : ((Map<?, ?>) call(sessions, "findByPrincipalName", user)).keySet()) {
            if (!id.equals(own)) {
              call(sessions, "deleteById", id);
            }
          }
        };
    CompletableFuture.runAsync(job).join();
  }

  /** Uses reflection, because this application is also built and run without Spring Session. */
  private static Object call(Object repository, String name, Object argument) {
    var method = ReflectionUtils.findMethod(repository.getClass(), name, String.class);
    return ReflectionUtils.invokeMethod(method, repository, argument);
  }
}
