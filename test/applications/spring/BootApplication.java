package application;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.core.context.SecurityContextImpl;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;

/** The application for Spring Boot. Users log in with Spring Security. */
@SpringBootApplication
@RestController
public class BootApplication {
  public static void main(String[] args) {
    SpringApplication.run(BootApplication.class, args);
  }

  @Bean
  SecurityFilterChain security(HttpSecurity http) throws Exception {
    return http.csrf(csrf -> csrf.disable())
        .formLogin(login -> login.successHandler((request, response, user) -> {}))
        .rememberMe(cookie -> cookie.key("test"))
        .logout(logout -> logout.logoutSuccessHandler((request, response, user) -> {}))
        .build();
  }

  @Bean
  UserDetailsService users() {
    return name -> User.withUsername(name).password("{noop}secret").roles("USER").build();
  }

  @GetMapping({"/readyz", "/style.css"})
  void ready() {}

  @RequestMapping("/renew")
  void renew(HttpServletRequest request, HttpServletResponse response) throws Exception {
    // A copy, because a logout on this server empties the session's own context.
    var context = new SecurityContextImpl(SecurityContextHolder.getContext().getAuthentication());
    new Exchange(request, response).renewSession().setAttribute(Remote.CONTEXT, context);
  }

  @RequestMapping({"/remote/**", "/locked/remote"})
  void remote(HttpServletRequest request, HttpServletResponse response) throws Exception {
    new Remote(request, response) {
      @Override
      void bind(String user) {
        var login = UsernamePasswordAuthenticationToken.authenticated(user, null, null);
        request.getSession().setAttribute(CONTEXT, new SecurityContextImpl(login));
      }
    }.serve();
  }

  @RequestMapping({"/app", "/list", "/object", "/locked/*"})
  void serve(HttpServletRequest request, HttpServletResponse response) throws Exception {
    new Exchange(request, response).serve();
  }
}
