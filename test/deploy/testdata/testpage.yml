# Makes the nodes' test page the application. It names the node that has served each request.
x-klatch: &klatch
  environment:
    KLATCH_APP: 0.0.0.0:7072
  networks:
    default:
      aliases: [app]

services: {klatch1: *klatch, klatch2: *klatch, klatch3: *klatch, klatch-extra: *klatch}
