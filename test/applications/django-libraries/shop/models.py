from django.db import models
from solo.models import SingletonModel


class Options(SingletonModel):
    banner = models.TextField()
