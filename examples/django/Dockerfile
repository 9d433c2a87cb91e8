# Build from the repository root, which has klatch's client: docker build -f examples/django/Dockerfile .
FROM python:3.15.1-slim AS build
WORKDIR /src/examples/django
COPY clients/python /src/clients/python
COPY examples/django/requirements.txt .
RUN python -m venv /opt/venv && /opt/venv/bin/pip install --quiet -r requirements.txt

FROM python:3.15.1-slim
WORKDIR /app
COPY --from=build /opt/venv /opt/venv
COPY --chown=65532:65532 examples/django .
COPY --chown=65532:65532 examples/drain.sh /
USER 65532:65532
EXPOSE 8080
CMD ["sh", "/drain.sh", "/opt/venv/bin/gunicorn", "--bind", "0.0.0.0:8080"]
