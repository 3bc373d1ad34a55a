namespace Flotilla.Contracts.Http;

/// <summary>The answer to <c>POST /backup</c>: states of all shards that together have each transaction whole or not at all.</summary>
/// <param name="View">Its name, for <c>GET /backup?shard=N&amp;view=…</c>.</param>
/// <param name="Shards">Where the states are.</param>
public sealed record BackupSnapshotDocument(string View, IReadOnlyList<KeptShardDocument> Shards);

/// <summary>The nodes that keep the state of a shard for a backup, the leader first.</summary>
public sealed record KeptShardDocument(int Shard, IReadOnlyList<string> Nodes);
