package klatch.tomcat;

import klatch.spring.session.KlatchSessionRepository;

class SpringSessionRememberMeTest extends SpringRememberMeTest {
    @Override
    String integration() {
        return Boot.SPRING_SESSION;
    }

    @Override
    void endListedSession() {
        var sessions = server.beans.getBean(KlatchSessionRepository.class);
        sessions.findByPrincipalName(user).keySet().forEach(sessions::deleteById);
    }

    @Override
    void endAllSessions() {
        server.beans.getBean(KlatchSessionRepository.class).deleteByPrincipalName(user);
    }
}
