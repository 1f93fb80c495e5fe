apiVersion: v2
name: lookupd
description: A persistent, replicated replacement for nsqlookupd
home: https://github.com/lookupd/lookupd
version: 0.7.0
appVersion: 0.7.0
