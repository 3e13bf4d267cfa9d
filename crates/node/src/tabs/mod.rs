//! Tabs: browsers that lend their cores to this node through an invitation link. A tab is a worker
//! behind the node, and no member of a job. It is a stranger in any swarm, so the node checks its
//! results before they become the node's own. docs/internals/volunteers.md describes the rules.
//!
//! | module | job |
//! | --- | --- |
//! | [`gate`] | the network of a link, through which nodes come that work as tabs (`essaim join LINK`) |
//! | [`reception`] | what browsers and such nodes have in common, from their arrival to their farewell |
//! | [`card`] | the signed description of a link, and the messages in its network |
//! | [`givers`] | what the holders of a link have given, across restarts |
//! | [`port`] | the connections of tabs, as the server of the link sees them |
//! | [`desk`] | passes the orders and replies of one job between the tabs and the core's dispatch |
//! | [`roster`] | the known tabs, and the limits on their number and memory |
//! | [`offer`] | decides if tabs may run a job, and prepares its files |
//! | [`messages`] | the messages between the node and a tab |

pub mod card;
pub mod desk;
pub mod gate;
pub mod givers;
pub mod messages;
pub mod offer;
pub mod port;
pub mod reception;
pub mod roster;
