namespace Flotilla.Contracts.Http;

/// <summary>
/// The response to <c>POST /backup</c>: a snapshot of all shards that contains each transaction either completely or not at all.
/// </summary>
/// <param name="View">The ID of the snapshot, to pass to <c>GET /backup?shard=N&amp;view=…</c>.</param>
/// <param name="Shards">For each shard, the nodes that hold its part of the snapshot.</param>
public sealed record BackupViewDocument(string View, IReadOnlyList<KeptShardDocument> Shards);

/// <summary>The nodes that hold the backup snapshot of one shard, with the leader first.</summary>
public sealed record KeptShardDocument(int Shard, IReadOnlyList<string> Nodes);
