apiVersion: v2
name: ciruela
description: Runs a Ciruela server on every node, which keeps signed deployments in /srv/ciruela
version: 1.0.0-alpha.8
appVersion: 1.0.0-alpha.8
