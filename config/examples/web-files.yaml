# Mounts configuration and a certificate as files. The certificate comes from a secret and is never on disk in plaintext.
#
#   cloudlessctl secret create tls web-tls --cert fullchain.pem --key privkey.pem
#   cloudlessctl apply -f config/examples/web-files.yaml
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web-files}
spec:
  volumes:
    - {name: tls, secret: {name: web-tls}}
    - name: conf
      config:
        files:
          default.conf: |
            server {
              listen 8443 ssl;
              ssl_certificate /run/tls/tls.crt;
              ssl_certificate_key /run/tls/tls.key;
              root /usr/share/nginx/html;
            }
  containers:
    - name: web
      image: docker.io/library/nginx:1.27
      ports: [{name: https, containerPort: 8443}]
      volumeMounts: [{name: tls, mountPath: /run/tls}, {name: conf, mountPath: /etc/nginx/conf.d}]
      readinessProbe: {tcp: {port: https}}
