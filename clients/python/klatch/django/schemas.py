"""Safeguards for projects that serve many sites, as with django-tenants, which gives each a schema in PostgreSQL."""

from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.db.models import QuerySet

MISSING_SITE = checks.Error(
    "With django-tenants, all schemas would share their sessions and users in klatch.",
    "Set KLATCH['SITE'] to a function that returns the current site's ID. That ends the existing sessions.",
    id="klatch.E002",
)
_MISSING_SITE_OF_CACHE = checks.Error(
    "If a cache's KEY_FUNCTION separates sites, they would still share their sessions and users in klatch.",
    f"{MISSING_SITE.hint} If there is only one site, add klatch.E004 to SILENCED_SYSTEM_CHECKS.",
    id="klatch.E004",
)


def missing_site() -> checks.Error | None:
    """Return an error if the project seems to have many sites, but lacks KLATCH["SITE"].

    Django's own engines can keep each site's sessions apart, by database schema or by cache key. klatch sees neither.
    Every cache counts, because SESSION_CACHE_ALIAS may have been removed along with the old engine.
    """
    if getattr(settings, "KLATCH", {}).get("SITE"):
        return None
    if uses_django_tenants():
        return MISSING_SITE
    if any(cache.get("KEY_FUNCTION") for cache in settings.CACHES.values()):
        return _MISSING_SITE_OF_CACHE
    return None


def uses_django_tenants() -> bool:
    routers = [router for router in settings.DATABASE_ROUTERS if isinstance(router, str)]
    engines = [database.get("ENGINE", "") for database in settings.DATABASES.values()]
    return any(path.partition(".")[0] == "django_tenants" for path in (*settings.INSTALLED_APPS, *routers, *engines))


def refuse_shared_table(rows: QuerySet) -> None:
    """Raise ImproperlyConfigured if all sites share one table of sessions, whose rows do not name their site."""
    connection = connections[rows.db]
    schemas = set()
    if hasattr(connection, "schema_name"):  # false if a router keeps the sessions in a database without tenants
        with connection.cursor() as cursor:
            cursor.execute("SELECT schemaname FROM pg_tables WHERE tablename = %s", [rows.model._meta.db_table])
            schemas = {name for (name,) in cursor.fetchall()}
    customers = schemas - {getattr(settings, "PUBLIC_SCHEMA_NAME", "public")}
    if not customers or connection.schema_name not in schemas:
        raise ImproperlyConfigured(
            "The table of sessions is shared, so an import would give this site the sessions of all others. Only "
            "sessions in TENANT_APPS can be imported. Switch without an import, which logs everyone out."
        )
