package klatch.spring;

import klatch.tomcat.KlatchManager;

/** Holds the manager, which is no bean, because Spring would export it to JMX with all its operations. */
final class Klatch {
    final KlatchManager manager;

    Klatch(KlatchManager manager) {
        this.manager = manager;
    }
}
