//! No lease ends before its time, whatever the wall clocks say.

use crate::cluster_simulation::world::World;

pub(crate) fn check(world: &World) {
    for ended in &world.leases.ended {
        assert!(ended.after_ms >= ended.ttl_ms, "{} ended early: {ended:?}", ended.lease);
    }
}
