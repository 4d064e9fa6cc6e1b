version: v2
lint:
  use:
    - STANDARD
  except:
    # The services are Cache, Strong and Cluster, as in the other APIs.
    - SERVICE_SUFFIX
breaking:
  use:
    - FILE
