namespace Flotilla.Contracts.Http;

/// <summary>The response to <c>GET /raft/ok-to-stop</c>, which checks whether nodes can be stopped safely.</summary>
/// <param name="Nodes">The nodes that would be stopped.</param>
/// <param name="OkToStop">True if every shard keeps a majority of up-to-date voters without these nodes.</param>
/// <param name="Shards">The shards that would lose that majority.</param>
/// <param name="Warnings">Effects that clients would notice even though a majority remains.</param>
public sealed record OkToStopDocument(
    IReadOnlyList<string> Nodes, bool OkToStop, IReadOnlyList<ShardAtRiskDocument> Shards, IReadOnlyList<string> Warnings);

/// <summary>A shard that would have no majority if some nodes stopped.</summary>
/// <param name="Shard">The shard's number.</param>
/// <param name="Reason">Why the other voters are not enough.</param>
/// <param name="TooFewVoters">True if the other voters would not be a majority even if all were healthy, so that waiting does not
/// help.</param>
public sealed record ShardAtRiskDocument(int Shard, string Reason, bool TooFewVoters);
