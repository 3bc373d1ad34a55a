using Flotilla.Contracts;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Topology;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node;

/// <summary>Log messages of a node. Event ids are stable: 2000 the node, 2100 its peers, 2200 its replicas.</summary>
internal static partial class NodeLog
{
    [LoggerMessage(
        EventId = 2000, Level = LogLevel.Information,
        Message = "Node {Node} of cluster {ClusterId:x16} starts: boot {Boot}, {Replicas} replicas on {Loops} shard loops.")]
    public static partial void NodeStarts(this ILogger log, NodeId node, ulong clusterId, ulong boot, int replicas, int loops);

    [LoggerMessage(EventId = 3009, Level = LogLevel.Warning, Message = "Node {Node} belongs to no cluster yet. {Reason}")]
    public static partial void BootstrapIsDelayed(this ILogger log, NodeId node, string reason);

    [LoggerMessage(
        EventId = 2001, Level = LogLevel.Information,
        Message = "Node {Node} has stopped; everything it acknowledged is durable.")]
    public static partial void NodeStopped(this ILogger log, NodeId node);

    [LoggerMessage(EventId = 2002, Level = LogLevel.Critical, Message = "Node {Node} stops because of an error. {Reason}")]
    public static partial void NodeFailed(this ILogger log, NodeId node, string reason);

    [LoggerMessage(
        EventId = 2003, Level = LogLevel.Warning,
        Message = "This router reaches no node of its cluster, so it answers no_quorum: {Reason}. It tries again. "
            + "Check that one of {Nodes} runs and serves HTTP.")]
    public static partial void RouterKnowsNothing(this ILogger log, string reason, string nodes);

    [LoggerMessage(
        EventId = 2004, Level = LogLevel.Information,
        Message = "Router {Router} serves cluster {ClusterId:x16}: {Shards} shards on {Nodes} nodes.")]
    public static partial void RouterLearned(this ILogger log, NodeId router, ulong clusterId, int shards, int nodes);

    [LoggerMessage(
        EventId = 2005, Level = LogLevel.Error,
        Message = "The disk of the log has only {Free} free bytes, less than the reserve of {Reserve}. "
            + "This node transfers leadership. If no other node can lead, new writes are refused (clients get overloaded). "
            + "Free space, or use a larger disk; the node then continues by itself.")]
    public static partial void DiskLow(this ILogger log, long free, long reserve);

    [LoggerMessage(
        EventId = 2006, Level = LogLevel.Information,
        Message = "The disk of the log has space again ({Free} free bytes). This node accepts writes.")]
    public static partial void DiskRecovered(this ILogger log, long free);

    [LoggerMessage(
        EventId = 2007, Level = LogLevel.Warning,
        Message = "Node {Node} waits to join the cluster of {Contact}, and serves no requests yet: {Reason}. It tries again. "
            + "Start that node, give the address of another one with {Flag}, or run flotilla add-node.")]
    public static partial void CannotJoin(this ILogger log, NodeId node, string contact, string reason, string flag);

    [LoggerMessage(
        EventId = 2049, Level = LogLevel.Error,
        Message = "Node {Node} may not join the cluster of {Contact}, and serves no requests: {Reason}. Waiting does not help. "
            + "Correct the files of --join-token-file or --certs: the node reads them again without a restart.")]
    public static partial void JoinRefused(this ILogger log, NodeId node, string contact, string reason);

    [LoggerMessage(
        EventId = 2008, Level = LogLevel.Error,
        Message = "The disk of the log has only {Free} free bytes, less than {Floor}. "
            + "Replicas on this node store no new entries and no snapshots, so they fall behind; they still vote and serve reads. "
            + "Free space, or use a larger disk; the replicas then catch up by themselves.")]
    public static partial void DiskFull(this ILogger log, long free, long floor);

    [LoggerMessage(
        EventId = 2009, Level = LogLevel.Information,
        Message = "The disk of the log has some space again ({Free} free bytes). Replicas on this node store new entries and catch up.")]
    public static partial void DiskKeepsAgain(this ILogger log, long free);

    [LoggerMessage(
        EventId = 2010, Level = LogLevel.Warning,
        Message = "This node uses {Percent} % of its working memory ({Budget} MiB). "
            + "From 95 % on, shards with a replica here refuse new records. "
            + "Delete records, or start the node with more memory (--memory).")]
    public static partial void MemoryHigh(this ILogger log, int percent, long budget);

    [LoggerMessage(
        EventId = 2011, Level = LogLevel.Error,
        Message = "This node uses {Percent} % of its working memory ({Budget} MiB). "
            + "Shards with a replica here refuse new records (clients get overloaded); reads and deletes continue. "
            + "Delete records, or start the node with more memory (--memory).")]
    public static partial void MemoryFull(this ILogger log, int percent, long budget);

    [LoggerMessage(
        EventId = 2012, Level = LogLevel.Information,
        Message = "This node has memory for new records again: it uses {Percent} % of {Budget} MiB of working memory.")]
    public static partial void MemoryTakesAgain(this ILogger log, int percent, long budget);

    [LoggerMessage(
        EventId = 2014, Level = LogLevel.Information,
        Message = "This node has paused for {Ms} ms, of which garbage collection took {CollectionMs} ms. "
            + "Other causes are a busy or frozen machine, and swapping. A leader that pauses too long is replaced.")]
    public static partial void Paused(this ILogger log, long ms, long collectionMs);

    [LoggerMessage(
        EventId = 2030, Level = LogLevel.Warning,
        Message = "This node uses {Resident} MiB of RAM, although its limit is {Total} MiB. "
            + "Start it with more memory (--memory), and report this with its metrics.")]
    public static partial void MemoryExceeded(this ILogger log, long resident, long total);

    [LoggerMessage(
        EventId = 2022, Level = LogLevel.Error,
        Message = "The data directory was deleted or replaced while this node runs, so what it writes would be lost. It hands leadership "
            + "over, and stores nothing more. If the other nodes have their data: remove this node, and start it as a new node. If not, "
            + "it still serves reads: take a backup before you stop it.")]
    public static partial void DataIsGone(this ILogger log);

    [LoggerMessage(
        EventId = 2020, Level = LogLevel.Error,
        Message = "The next segment of the log can't be created: {Reason}; its disk has {Free} free bytes. "
            + "This node transfers leadership. If no other node can lead, new writes are refused (clients get overloaded). "
            + "When half of the current segment is written, it stores no entries of other leaders either. It tries again.")]
    public static partial void LogCannotGrow(this ILogger log, long free, string reason);

    [LoggerMessage(EventId = 2021, Level = LogLevel.Information, Message = "The next segment of the log was created.")]
    public static partial void LogGrowsAgain(this ILogger log);

    [LoggerMessage(
        EventId = 2028, Level = LogLevel.Warning,
        Message = "This node makes no progress, so it is not ready, and others lead if they can: {Cause}.")]
    public static partial void MakesNoProgress(this ILogger log, string cause);

    [LoggerMessage(EventId = 2029, Level = LogLevel.Information, Message = "This node makes progress again.")]
    public static partial void MakesProgressAgain(this ILogger log);

    [LoggerMessage(EventId = 2025, Level = LogLevel.Warning, Message = "{Obstacle}.")]
    public static partial void Fails(this ILogger log, string obstacle);

    [LoggerMessage(EventId = 2026, Level = LogLevel.Information, Message = "{What} works again.")]
    public static partial void WorksAgain(this ILogger log, string what);

    [LoggerMessage(
        EventId = 2027, Level = LogLevel.Error,
        Message = "Internal error in the background: a task was not finished. The process continues. "
            + "Please report it with this line.")]
    public static partial void WorkIsLost(this ILogger log, Exception exception);

    [LoggerMessage(EventId = 2100, Level = LogLevel.Information, Message = "Connected to {Peer} (boot {Boot}).")]
    public static partial void PeerUp(this ILogger log, NodeId peer, ulong boot);

    [LoggerMessage(
        EventId = 2101, Level = LogLevel.Warning,
        Message = "The connection to {Peer} has ended: {Reason}. Shards continue while a majority of their voters is connected. "
            + "The node tries to connect again.")]
    public static partial void PeerDown(this ILogger log, NodeId peer, string reason);

    [LoggerMessage(
        EventId = 2102, Level = LogLevel.Warning,
        Message = "Can't connect to {Peer} at {Address}: {Reason}. The node tries again. Start {Peer} if it is down. "
            + "Otherwise check its address, and the certificates of both nodes.")]
    public static partial void CannotReachPeer(this ILogger log, NodeId peer, string address, string reason);

    [LoggerMessage(EventId = 2103, Level = LogLevel.Warning, Message = "Refused a connection from {Remote}: {Reason}.")]
    public static partial void RefusedPeer(this ILogger log, string remote, string reason);

    [LoggerMessage(
        EventId = 2104, Level = LogLevel.Warning,
        Message = "The process of {Peer} has exited (its connection closed and a new one was refused). "
            + "Shards that it led elect new leaders now.")]
    public static partial void PeerGone(this ILogger log, NodeId peer);

    [LoggerMessage(
        EventId = 2105, Level = LogLevel.Warning,
        Message = "{Peer} has been silent for {Ms} ms, so the node connects to it again. {Peer} may be stopped, "
            + "overloaded or partitioned.")]
    public static partial void PeerSilent(this ILogger log, NodeId peer, long ms);

    [LoggerMessage(EventId = 2106, Level = LogLevel.Information, Message = "Found node {Peer} at {Address}, an "
        + "address from this node's flags.")]
    public static partial void FoundPeer(this ILogger log, NodeId peer, string address);

    [LoggerMessage(
        EventId = 2107, Level = LogLevel.Warning,
        Message = "A node does not answer at its last address, nor at {Address} from this node's flags: {Reason}. "
            + "The node tries both again.")]
    public static partial void NobodyFound(this ILogger log, string address, string reason);

    [LoggerMessage(EventId = 2108, Level = LogLevel.Error, Message = "{Warning}")]
    public static partial void MetAnotherDirectory(this ILogger log, string warning);

    [LoggerMessage(EventId = 2610, Level = LogLevel.Error, Message = "{Problem}")]
    public static partial void ReplicasDiffer(this ILogger log, string problem);

    [LoggerMessage(EventId = 2109, Level = LogLevel.Warning, Message = "{Problem}")]
    public static partial void ClockIsWrong(this ILogger log, string problem);

    [LoggerMessage(EventId = 2110, Level = LogLevel.Information, Message = "The clocks of all connected nodes agree again.")]
    public static partial void ClocksAgree(this ILogger log);

    [LoggerMessage(
        EventId = 2111, Level = LogLevel.Warning,
        Message = "The clocks of most nodes were set {Direction} by {Span}. If they are wrong now, correct them: absolute expiry times "
            + "follow them.")]
    public static partial void ClocksWereSet(this ILogger log, string direction, string span);

    [LoggerMessage(
        EventId = 2200, Level = LogLevel.Information,
        Message = "Shard {Shard}: this node is {Role} in term {Term}, leader {Leader}.")]
    public static partial void RoleChanged(this ILogger log, ShardId shard, Role role, ulong term, NodeId leader);

    [LoggerMessage(EventId = 2216, Level = LogLevel.Warning, Message = "Shard {Shard}: this node stops leading, because {Reason}.")]
    public static partial void SteppedDown(this ILogger log, ShardId shard, string reason);

    [LoggerMessage(
        EventId = 2202, Level = LogLevel.Information,
        Message = "Shard {Shard}: leadership goes to node {Node}, because {Reason}.")]
    public static partial void MovesLeader(this ILogger log, ShardId shard, NodeId node, string reason);

    [LoggerMessage(
        EventId = 2203, Level = LogLevel.Information,
        Message = "Shard {Shard}: the members are now {Configuration} (? is a learner, + is being added, - is being removed).")]
    public static partial void MembersChanged(this ILogger log, ShardId shard, Configuration configuration);

    [LoggerMessage(
        EventId = 2208, Level = LogLevel.Information,
        Message = "The data of this node now has format level {Level}. Earlier releases can no longer read it.")]
    public static partial void LevelIsReached(this ILogger log, int level);

    [LoggerMessage(
        EventId = 2218, Level = LogLevel.Information, Message = "Shard {Shard}: its data is converted from format level {From} to {To}.")]
    public static partial void ShardIsConverted(this ILogger log, ShardId shard, int from, int to);

    [LoggerMessage(
        EventId = 2219, Level = LogLevel.Warning,
        Message = "Shard {Shard}: {Keys} keys begin with {{redis:NAME}}, and now belong to the Redis database NAME. "
            + "Redis clients no longer find them in database 0. Other clients see no difference.")]
    public static partial void KeysMoveToDatabases(this ILogger log, ShardId shard, long keys);

    [LoggerMessage(
        EventId = 2204, Level = LogLevel.Information,
        Message = "Shard {Shard}: {Leader} has added this node, which now has a replica.")]
    public static partial void BeginsToHost(this ILogger log, ShardId shard, NodeId leader);

    [LoggerMessage(
        EventId = 2205, Level = LogLevel.Information,
        Message = "Shard {Shard}: it has fewer than {Target} replicas, so {Node} is added as a learner.")]
    public static partial void AddsMember(this ILogger log, ShardId shard, NodeId node, int target);

    [LoggerMessage(
        EventId = 2210, Level = LogLevel.Information, Message = "Shard {Shard}: {Node} gets a copy, and then replaces {Old}, since {Why}.")]
    public static partial void SwapBegins(this ILogger log, ShardId shard, NodeId node, NodeId old, string why);

    [LoggerMessage(
        EventId = 2211, Level = LogLevel.Warning, Message = "Shard {Shard}: its copy at {Node} makes no progress, and is abandoned.")]
    public static partial void CopyIsDropped(this ILogger log, ShardId shard, NodeId node);

    [LoggerMessage(
        EventId = 2217, Level = LogLevel.Information, Message = "Shard {Shard}: its copy at {Node} is postponed, "
            + "because a repair is waiting.")]
    public static partial void CopyYieldsToRepair(this ILogger log, ShardId shard, NodeId node);

    [LoggerMessage(
        EventId = 2212, Level = LogLevel.Information,
        Message = "Shard {Shard}: this node is no longer a member, so it deletes its replica ({Bytes} bytes).")]
    public static partial void RemovedReplicaIsDeleted(this ILogger log, ShardId shard, long bytes);

    [LoggerMessage(
        EventId = 2213, Level = LogLevel.Warning,
        Message = "Shard {Shard}: this node is no longer a member, but keeps its replica, which may have writes that the shard lacks. "
            + "To free the space, start the node with an empty data directory.")]
    public static partial void RemovedReplicaStays(this ILogger log, ShardId shard);

    [LoggerMessage(
        EventId = 2214, Level = LogLevel.Warning,
        Message = "Writes of the log take {Ms} ms, ten times as long as at other nodes. This node gives up leadership. Check its disk.")]
    public static partial void DiskIsSlow(this ILogger log, int ms);

    [LoggerMessage(EventId = 2215, Level = LogLevel.Information, Message = "The disk is fast again, so this node may lead again.")]
    public static partial void DiskIsQuickAgain(this ILogger log);

    [LoggerMessage(
        EventId = 2201, Level = LogLevel.Warning,
        Message = "Shard {Shard}: seat taken: the shard knows this node with another data directory, so this replica does not vote or "
            + "acknowledge writes. The directory was deleted, replaced, or belongs to another cluster. "
            + "The shard continues with its other voters. "
            + "Restore the old directory, or remove the node with flotilla remove-node; it is then added again.")]
    public static partial void MembershipIsTaken(this ILogger log, ShardId shard);

    [LoggerMessage(
        EventId = 2302, Level = LogLevel.Warning,
        Message = "Shard {Shard}: the snapshot for {Peer} could not be read: {Reason} The node tries again.")]
    public static partial void SnapshotUnreadable(this ILogger log, ShardId shard, NodeId peer, string reason);

    [LoggerMessage(
        EventId = 2307, Level = LogLevel.Warning,
        Message = "Shard {Shard}: the records for a follower could not be read: {Reason} The transfer starts again. Check the disk.")]
    public static partial void StreamUnreadable(this ILogger log, ShardId shard, string reason);

    [LoggerMessage(
        EventId = 2303, Level = LogLevel.Warning,
        Message = "Shard {Shard}: the leader's snapshot could not be stored: {Reason} The transfer starts again. "
            + "This replica stays behind until it succeeds.")]
    public static partial void SnapshotNotStored(this ILogger log, ShardId shard, string reason);

    [LoggerMessage(
        EventId = 2304, Level = LogLevel.Information,
        Message = "Shard {Shard}: installed the leader's snapshot up to entry {Index} ({Bytes} bytes).")]
    public static partial void SnapshotReceived(this ILogger log, ShardId shard, ulong index, long bytes);

    [LoggerMessage(
        EventId = 2305, Level = LogLevel.Debug,
        Message = "Shard {Shard}: wrote a checkpoint of its registers ({Keys} keys, {Bytes} bytes, in {Took}). "
            + "Their log records can be deleted.")]
    public static partial void CheckpointWritten(this ILogger log, ShardId shard, long keys, long bytes, TimeSpan took);

    [LoggerMessage(
        EventId = 2306, Level = LogLevel.Warning,
        Message = "Shard {Shard}: a checkpoint of its registers could not be written: "
            + "{Reason} The log grows until the next attempt succeeds. Check the disk and its free space.")]
    public static partial void CheckpointFailed(this ILogger log, ShardId shard, string reason);

    [LoggerMessage(EventId = 2406, Level = LogLevel.Information, Message = "Shard {Shard} was created on this node (group {Group}).")]
    public static partial void ShardIsCreated(this ILogger log, ShardId shard, ulong group);

    [LoggerMessage(
        EventId = 2410, Level = LogLevel.Information,
        Message = "Shard {Shard} was removed, so this node deletes its replica (group {Group}).")]
    public static partial void RetiredShardIsRemoved(this ILogger log, ShardId shard, ulong group);

    [LoggerMessage(EventId = 2407, Level = LogLevel.Information, Message = "Shard {Shard}: the state is now {State}.")]
    public static partial void ShardStateChanged(this ILogger log, ShardId shard, string state);

    [LoggerMessage(EventId = 2408, Level = LogLevel.Warning, Message = "Shard {Shard}: node {Node} has no replica of it yet: {Reason}.")]
    public static partial void OwnShardWaits(this ILogger log, ShardId shard, NodeId node, string reason);

    [LoggerMessage(
        EventId = 2411, Level = LogLevel.Warning,
        Message = "The shards of --shards-per-node could not be created yet: {Reason} The node tries again.")]
    public static partial void NodeGetsNoShard(this ILogger log, string reason);

    [LoggerMessage(
        EventId = 2400, Level = LogLevel.Error,
        Message = "Two shards have the number {Shard}: two nodes created it at the same time, or two clusters were mixed. "
            + "No slots move to or from them. A shard without slots is removed by itself. "
            + "If both have slots, both continue, and flotilla status shows a warning.")]
    public static partial void ShardIsDoubled(this ILogger log, ShardId shard);

    [LoggerMessage(
        EventId = 2409, Level = LogLevel.Error,
        Message = "Shard {Shard}: another shard has the same number, so this one (group {Group}), which has no slots, is removed. "
            + "To add one more shard, use another number.")]
    public static partial void SurplusShardRetires(this ILogger log, ShardId shard, ulong group);

    [LoggerMessage(
        EventId = 2412, Level = LogLevel.Warning,
        Message = "Shard {Shard} gives up {Slots} slots that shard {Owner} has: they had moved there, and the node from which this shard "
            + "was recovered did not know it. Their records here are old, and are deleted.")]
    public static partial void GivesUpSlots(this ILogger log, ShardId shard, int slots, ShardId owner);

    [LoggerMessage(
        EventId = 2413, Level = LogLevel.Information,
        Message = "Shard {Shard} serves {Slots} slots again after a recovery, because no other shard has a newer copy of them.")]
    public static partial void ServesRepairedSlots(this ILogger log, ShardId shard, int slots);

    [LoggerMessage(
        EventId = 2401, Level = LogLevel.Information,
        Message = "Other nodes have wrong data about node {Node} (data directory {Incarnation}, RPC {Rpc}); it corrects them. "
            + "This is normal once after the directory was deleted. If it happens again and again, two processes use this name.")]
    public static partial void HeardOfItself(this ILogger log, NodeId node, ulong incarnation, string rpc);

    [LoggerMessage(
        EventId = 2402, Level = LogLevel.Error,
        Message = "The cluster has more than 16384 shards or nodes. This node does not know the newest ones.")]
    public static partial void TopologyIsFull(this ILogger log);

    [LoggerMessage(
        EventId = 2403, Level = LogLevel.Warning,
        Message = "Gossip from {Peer} was ignored: {Reason}. The node requests it again. "
            + "If this continues, {Peer} runs another release or has faulty memory.")]
    public static partial void GossipRefused(this ILogger log, NodeId peer, string reason);

    [LoggerMessage(
        EventId = 2405, Level = LogLevel.Warning,
        Message = "The stored gossip state was ignored: {Reason}. The node gets it from other nodes again.")]
    public static partial void TopologyPassedOver(this ILogger log, string reason);

    [LoggerMessage(
        EventId = 2500, Level = LogLevel.Error,
        Message = "Internal error in a watch of shard {Shard}: the client was told to continue at another node. "
            + "Please report it with this line.")]
    public static partial void WatchBroke(this ILogger log, ShardId shard, Exception exception);

    [LoggerMessage(
        EventId = 2600, Level = LogLevel.Error,
        Message = "The data directory of node {Node} {Reason}. So the node does not vote or acknowledge writes. "
            + "It starts again with empty data as soon as the other voters can continue without it; "
            + "flotilla status shows what it waits for.")]
    public static partial void DirectoryIsUnfit(this ILogger log, NodeId node, string reason);
}
