package application;

import jakarta.ejb.Stateful;

/** An enterprise bean whose state GlassFish keeps outside the session. */
@Stateful
public class Wizard {}
