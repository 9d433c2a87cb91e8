package klatch.tomcat;

import java.util.List;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.security.web.SecurityFilterChain;

/** The application of {@link SpringAotTest}. It starts, logs a user in, and exits. AOT needs a top-level class. */
@EnableAutoConfiguration
public class SpringAotShop {
    public static void main(String[] arguments) throws Exception {
        ConfigurableApplicationContext application;
        try {
            application = SpringApplication.run(SpringAotShop.class, arguments);
        } catch (RuntimeException e) {
            e.printStackTrace(); // the tests' class path has no logger
            throw e;
        }
        var properties = application.getEnvironment();
        String port = properties.getProperty("local.server.port");
        String query = "password=secret&username=" + properties.getProperty("visitor");
        new Browser().send("POST", "http://127.0.0.1:" + port + "/login?" + query, (request, response) -> {});
        System.exit(SpringApplication.exit(application));
    }

    @Bean
    UserDetailsService users() {
        return name -> new User(name, "{noop}secret", List.of());
    }

    @Bean
    SecurityFilterChain security(HttpSecurity http) throws Exception {
        return http.csrf(csrf -> csrf.disable())
                .formLogin(login -> {})
                .sessionManagement(sessions -> sessions.maximumSessions(1))
                .build();
    }
}
