package application;

import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.io.InvalidClassException;
import java.io.ObjectInputStream;
import java.io.Serializable;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.stereotype.Controller;
import org.springframework.ui.Model;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.ModelAttribute;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.ResponseBody;
import org.springframework.web.bind.annotation.SessionAttributes;
import org.springframework.web.servlet.View;

/** Common uses of a session that rely on how Spring Session's own stores save and load it. */
@Controller
@SessionAttributes("order")
class Idioms {
  /** Whether this server acts as one of an older release, which lacks {@link NewClass}. */
  private static volatile boolean oldRelease;

  static class Order implements Serializable {}

  static class NewClass implements Serializable {
    private void readObject(ObjectInputStream in) throws IOException {
      if (oldRelease) {
        throw new InvalidClassException(NewClass.class.getName(), "not in this release");
      }
    }
  }

  @GetMapping("/order")
  View showForm(HttpSession session, Model model, @RequestParam("gate") String gate)
      throws IOException {
    model.addAttribute("cart", session.getAttribute("list"));
    model.addAttribute("order", new Order());
    Exchange.pass(gate);
    return (attributes, request, response) -> {};
  }

  @PostMapping("/order")
  @ResponseBody
  void submitForm(@ModelAttribute("order") Order order) {}

  @PostMapping({"/impersonate", "/locked/impersonate"})
  @ResponseBody
  void impersonate() {
    var admin = UsernamePasswordAuthenticationToken.authenticated("admin", null, null);
    SecurityContextHolder.getContext().setAuthentication(admin);
  }

  @PostMapping("/new-class")
  @ResponseBody
  void storeNewClass(HttpSession session) {
    session.setAttribute("new", new NewClass());
  }

  @PostMapping("/release")
  @ResponseBody
  void switchRelease(@RequestParam("old") boolean old) {
    oldRelease = old;
  }
}
