"""Stands in for Open vSwitch or OVN: binds each port to a tap device that leads nowhere."""

from neutron.db.models import port_forwarding  # noqa: F401
from neutron_lib.plugins.ml2 import api
from sqlalchemy import orm


class Driver(api.MechanismDriver):
    connectivity = "l2"

    def initialize(self):
        # Neutron lists ports through this model, even without the plugin that would load it.
        orm.configure_mappers()

    def bind_port(self, context):
        context.set_binding(context.segments_to_bind[0][api.ID], "tap", {}, status="ACTIVE")
