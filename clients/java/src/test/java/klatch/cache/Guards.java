package klatch.cache;

import static klatch.cache.RedisFixture.cache;

import com.nimbusds.jose.JOSEException;
import com.nimbusds.jose.jwk.JWK;
import com.nimbusds.jose.jwk.JWKSet;
import com.nimbusds.jose.jwk.gen.RSAKeyGenerator;
import com.nimbusds.jose.jwk.source.ImmutableJWKSet;
import com.nimbusds.jose.proc.BadJOSEException;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Predicate;
import javax.cache.annotation.CacheKey;
import javax.cache.annotation.CacheRemove;
import javax.cache.annotation.CacheResult;
import klatch.cache.RedisFixture.Pair;
import org.springframework.cache.Cache;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.security.acls.domain.AclImpl;
import org.springframework.security.acls.domain.BasePermission;
import org.springframework.security.acls.domain.ConsoleAuditLogger;
import org.springframework.security.acls.domain.DefaultPermissionGrantingStrategy;
import org.springframework.security.acls.domain.ObjectIdentityImpl;
import org.springframework.security.acls.domain.PrincipalSid;
import org.springframework.security.acls.domain.SpringCacheBasedAclCache;
import org.springframework.security.acls.model.AclCache;
import org.springframework.security.acls.model.MutableAcl;
import org.springframework.security.authentication.CachingUserDetailsService;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.cache.SpringCacheBasedUserCache;
import org.springframework.security.oauth2.jwt.BadJwtException;
import org.springframework.security.oauth2.jwt.JwtClaimsSet;
import org.springframework.security.oauth2.jwt.JwtEncoderParameters;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusJwtEncoder;

/**
 * The ways in which a cache decides whether a request may pass: with the libraries that
 * docs/frameworks/spring-boot.md#cache lists, and by hand. Server "a" locks users out, and server "b" admits them.
 */
final class Guards implements AutoCloseable {
    static final String CACHEABLE = "@Cacheable";
    static final String JWK_SET = "JWK set cache";

    private static final int MAX_FAILURES = 5;

    /** Stands for the database. */
    private final Set<String> lockedOut = ConcurrentHashMap.newKeySet();

    private final Pair servers;
    private final HttpServer issuer = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    private final Map<String, Guard> byName;

    record Guard(Predicate<String> admits, Consumer<String> lockOut) {}

    static class Roles {
        @Cacheable(cacheNames = "spring", key = "#p0")
        public boolean fromSpring(String user, BooleanSupplier load) {
            return load.getAsBoolean();
        }

        @CacheEvict("spring")
        public void evictFromSpring(String user) {
            // Only the annotation matters.
        }

        @CacheResult(cacheName = "jcache")
        public boolean fromJCache(@CacheKey String user, BooleanSupplier load) {
            return load.getAsBoolean();
        }

        @CacheRemove(cacheName = "jcache")
        public void evictFromJCache(String user) {
            // Only the annotation matters.
        }
    }

    Guards(Pair servers) throws IOException, JOSEException {
        this.servers = servers;
        Roles a = servers.a().getBean(Roles.class);
        Roles b = servers.b().getBean(Roles.class);
        byName = Map.of(
                CACHEABLE,
                evicting(user -> b.fromSpring(user, () -> isAllowed(user)), a::evictFromSpring),
                "JCache",
                evicting(user -> b.fromJCache(user, () -> isAllowed(user)), a::evictFromJCache),
                "user cache",
                userCache(),
                "ACL cache",
                aclCache(),
                JWK_SET,
                jwkSetCache(),
                "revocation",
                revocation(),
                "limiter",
                limiter());
    }

    Map<String, Guard> byName() {
        return byName;
    }

    private boolean isAllowed(String user) {
        return !lockedOut.contains(user);
    }

    /** Returns a guard that locks a user out in the database, and then evicts its copy. */
    private Guard evicting(Predicate<String> admits, Consumer<String> evict) {
        return new Guard(admits, user -> {
            lockedOut.add(user);
            evict.accept(user);
        });
    }

    private Guard userCache() {
        var users = new CachingUserDetailsService(user -> User.withUsername(user)
                .password("{noop}x")
                .disabled(!isAllowed(user))
                .build());
        users.setUserCache(new SpringCacheBasedUserCache(cache(servers.b(), "users")));
        var elsewhere = new SpringCacheBasedUserCache(cache(servers.a(), "users"));
        return evicting(user -> users.loadUserByUsername(user).isEnabled(), elsewhere::removeUserFromCache);
    }

    /** Uses the cache as JdbcMutableAclService does. Each user asks for a document of their own. */
    private Guard aclCache() {
        var granting = new DefaultPermissionGrantingStrategy(new ConsoleAuditLogger());
        Function<ConfigurableApplicationContext, AclCache> acls =
                server -> new SpringCacheBasedAclCache(cache(server, "acls"), granting, (acl, change) -> {});
        Predicate<String> admits = user -> {
            var document = new ObjectIdentityImpl("Document", user);
            var sid = new PrincipalSid(user);
            MutableAcl acl = acls.apply(servers.b()).getFromCache(document);
            if (acl == null) {
                acl = new AclImpl(document, user, (changed, change) -> {}, new ConsoleAuditLogger());
                acl.insertAce(0, BasePermission.READ, sid, isAllowed(user));
                acls.apply(servers.b()).putInCache(acl);
            }
            return acl.isGranted(List.of(BasePermission.READ), List.of(sid), true);
        };
        return evicting(admits, user -> acls.apply(servers.a()).evictFromCache(user));
    }

    /** Each user's token has its own signing key, which the issuer withdraws. */
    private Guard jwkSetCache() throws JOSEException {
        var keys = new ConcurrentHashMap<String, JWK>();
        var tokens = new ConcurrentHashMap<String, String>();
        for (String user : List.of("ann", "bob")) {
            keys.put(user, new RSAKeyGenerator(2048).keyID(user).generate());
            var claims = JwtClaimsSet.builder().subject(user).build();
            var encoder = new NimbusJwtEncoder(new ImmutableJWKSet<>(new JWKSet(keys.get(user))));
            tokens.put(user, encoder.encode(JwtEncoderParameters.from(claims)).getTokenValue());
        }
        issuer.createContext("/", exchange -> {
            byte[] set = new JWKSet(List.copyOf(keys.values())).toString().getBytes(StandardCharsets.UTF_8);
            exchange.sendResponseHeaders(200, set.length);
            exchange.getResponseBody().write(set);
            exchange.close();
        });
        issuer.start();
        String url = "http://127.0.0.1:" + issuer.getAddress().getPort();
        var decoder = NimbusJwtDecoder.withJwkSetUri(url)
                .cache(cache(servers.b(), "jwks"))
                .build();
        Predicate<String> admits = user -> {
            try {
                return user.equals(decoder.decode(tokens.get(user)).getSubject());
            } catch (BadJwtException e) {
                if (e.getCause() instanceof BadJOSEException) {
                    return false;
                }
                throw e; // the decoder also reports a failure of its cache as a bad token
            }
        };
        return new Guard(admits, user -> {
            keys.remove(user);
            cache(servers.a(), "jwks").clear();
        });
    }

    /** Only the cache knows of a revocation, so a false miss admits the user. */
    private Guard revocation() {
        return new Guard(
                user -> cache(servers.b(), "revoked").get(user) == null,
                user -> cache(servers.a(), "revoked").put(user, true));
    }

    private Guard limiter() {
        Cache a = cache(servers.a(), "failures");
        Cache b = cache(servers.b(), "failures");
        return new Guard(user -> failures(b, user) < MAX_FAILURES, user -> {
            for (int i = 0; i < MAX_FAILURES; i++) {
                a.put(user, failures(a, user) + 1);
            }
        });
    }

    private static int failures(Cache cache, String user) {
        Integer count = cache.get(user, Integer.class);
        return count == null ? 0 : count;
    }

    @Override
    public void close() {
        issuer.stop(0);
    }
}
