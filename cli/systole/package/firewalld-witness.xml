<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Systole witness</short>
  <description>Quorum witness for high-availability clusters: decides which partition keeps quorum when nodes lose contact.</description>
  <port protocol="tcp" port="5403"/>
</service>
