package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.nimbusds.jose.jwk.JWKSet;
import com.nimbusds.jose.jwk.RSAKey;
import com.nimbusds.jose.jwk.gen.RSAKeyGenerator;
import com.nimbusds.jose.jwk.source.ImmutableJWKSet;
import com.sun.net.httpserver.HttpServer;
import jakarta.servlet.http.HttpServletRequest;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import javax.cache.annotation.CacheDefaults;
import javax.cache.annotation.CachePut;
import javax.cache.annotation.CacheRemove;
import javax.cache.annotation.CacheRemoveAll;
import javax.cache.annotation.CacheResult;
import javax.cache.annotation.CacheValue;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.io.ClassPathResource;
import org.springframework.core.io.Resource;
import org.springframework.security.acls.domain.AclImpl;
import org.springframework.security.acls.domain.BasePermission;
import org.springframework.security.acls.domain.ConsoleAuditLogger;
import org.springframework.security.acls.domain.DefaultPermissionGrantingStrategy;
import org.springframework.security.acls.domain.ObjectIdentityImpl;
import org.springframework.security.acls.domain.PrincipalSid;
import org.springframework.security.acls.domain.SpringCacheBasedAclCache;
import org.springframework.security.acls.model.AclCache;
import org.springframework.security.oauth2.jwt.JwtClaimsSet;
import org.springframework.security.oauth2.jwt.JwtDecoder;
import org.springframework.security.oauth2.jwt.JwtEncoderParameters;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusJwtEncoder;
import org.springframework.web.servlet.resource.CachingResourceResolver;
import org.springframework.web.servlet.resource.ResourceResolverChain;

/** Tries the libraries that docs/frameworks/spring-boot.md#cache lists, on two servers of Redis and of klatch. */
@Tag("slow")
class LibrariesBesideRedisTest extends RedisFixture {
    private static final Map<Store, Pair> SERVERS = new EnumMap<>(Store.class);

    @CacheDefaults(cacheName = "jcache")
    static class Rows {
        static final AtomicInteger LOADS = new AtomicInteger();

        @CacheResult
        public int find(String shop, int id) {
            return LOADS.incrementAndGet();
        }

        @CachePut
        public void save(String shop, int id, @CacheValue int value) {
            // Only the annotation matters.
        }

        @CacheRemove
        public void delete(String shop, int id) {
            // Only the annotation matters.
        }

        @CacheRemoveAll
        public void deleteAll() {
            // Only the annotation matters.
        }
    }

    @BeforeAll
    static void startServers() {
        for (Store store : Store.values()) {
            SERVERS.put(store, startTwo(store, Rows.class));
        }
    }

    @AfterAll
    static void stopServers() {
        SERVERS.values().forEach(Pair::close);
    }

    @ParameterizedTest
    @EnumSource
    void annotationsOfJCache(Store store) {
        Rows a = SERVERS.get(store).a().getBean(Rows.class);
        Rows b = SERVERS.get(store).b().getBean(Rows.class);
        int first = a.find("tea", 1);
        assertEquals(first, b.find("tea", 1));
        a.save("tea", 1, -1);
        assertEquals(-1, b.find("tea", 1));
        a.delete("tea", 1);
        assertEquals(first + 1, b.find("tea", 1));
        a.deleteAll();
        assertEquals(first + 2, b.find("tea", 1));
    }

    private static AclCache acls(ConfigurableApplicationContext server) {
        var granting = new DefaultPermissionGrantingStrategy(new ConsoleAuditLogger());
        return new SpringCacheBasedAclCache(cache(server, "acls"), granting, (acl, change) -> {});
    }

    @ParameterizedTest
    @EnumSource
    void aclCacheOfSpringSecurity(Store store) {
        AclCache a = acls(SERVERS.get(store).a());
        AclCache b = acls(SERVERS.get(store).b());
        var document = new ObjectIdentityImpl("Document", 7L);
        var ann = new PrincipalSid("ann");
        var acl = new AclImpl(document, 1L, (changed, change) -> {}, new ConsoleAuditLogger());
        for (boolean granted : List.of(true, false)) {
            acl.insertAce(0, BasePermission.READ, ann, granted);
            a.putInCache(acl);
            for (int i = 0; i < 10; i++) {
                assertEquals(
                        granted, b.getFromCache(document).isGranted(List.of(BasePermission.READ), List.of(ann), true));
            }
        }
        a.evictFromCache(1L);
        assertNull(b.getFromCache(document));
    }

    @ParameterizedTest
    @EnumSource
    void jwkSetCacheOfSpringSecurity(Store store) throws Exception {
        var key = new AtomicReference<RSAKey>();
        var fetches = new AtomicInteger();
        var issuer = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        issuer.createContext("/", exchange -> {
            fetches.incrementAndGet();
            byte[] keys = new JWKSet(key.get()).toString().getBytes(StandardCharsets.UTF_8);
            exchange.sendResponseHeaders(200, keys.length);
            exchange.getResponseBody().write(keys);
            exchange.close();
        });
        issuer.start();
        try {
            String url = "http://127.0.0.1:" + issuer.getAddress().getPort();
            JwtDecoder a = NimbusJwtDecoder.withJwkSetUri(url)
                    .cache(cache(SERVERS.get(store).a(), "jwks"))
                    .build();
            JwtDecoder b = NimbusJwtDecoder.withJwkSetUri(url)
                    .cache(cache(SERVERS.get(store).b(), "jwks"))
                    .build();
            for (int rotation = 1; rotation <= 2; rotation++) {
                key.set(new RSAKeyGenerator(2048).keyID("key" + rotation).generate());
                String token = new NimbusJwtEncoder(new ImmutableJWKSet<>(new JWKSet(key.get())))
                        .encode(JwtEncoderParameters.from(
                                JwtClaimsSet.builder().subject("ann").build()))
                        .getTokenValue();
                assertEquals("ann", a.decode(token).getSubject());
                assertEquals("ann", b.decode(token).getSubject());
                int fetched = fetches.get();
                assertEquals("ann", b.decode(token).getSubject());
                assertEquals("ann", a.decode(token).getSubject());
                assertEquals(fetched, fetches.get());
            }
        } finally {
            issuer.stop(0);
        }
    }

    /** It caches Resource objects, which are not Serializable. Spring Boot gives it a map of its own. */
    @ParameterizedTest
    @EnumSource
    void resourceResolverOfSpringMvcFailsLoudly(Store store) {
        var resolver = new CachingResourceResolver(cache(SERVERS.get(store).a(), "resources"));
        var files = new ResourceResolverChain() {
            @Override
            public Resource resolveResource(HttpServletRequest request, String path, List<? extends Resource> roots) {
                return new ClassPathResource(path);
            }

            @Override
            public String resolveUrlPath(String path, List<? extends Resource> roots) {
                return path;
            }
        };
        var error =
                assertThrows(RuntimeException.class, () -> resolver.resolveResource(null, "a.css", List.of(), files));
        String message = NestedExceptionUtils.getMostSpecificCause(error).toString();
        assertTrue(message.contains("Serializable") && message.contains("ClassPathResource"), message);
    }
}
