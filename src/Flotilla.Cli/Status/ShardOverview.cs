using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Status;

/// <summary>
/// A shard's row in <c>flotilla status</c>, as its leader reports it, or the queried node if the leader does not answer. The modes quorum
/// and async are "register modes": leaderless replication that bypasses the Raft log. A "register epoch" is one period in such a mode. Its
/// writes are kept apart from the log's state. To end the epoch, the shard stops those writes (sealing), and then moves them into the log's
/// state (merging).
/// </summary>
/// <param name="Id">Its number.</param>
/// <param name="State">joining, active or leaving.</param>
/// <param name="Mode">Its mode, or the mode that it is switching to.</param>
/// <param name="Open">
/// In the modes quorum and async: true if any replica serves now; otherwise the shard still replicates as in raft. Null in other modes.
/// </param>
/// <param name="Switching">
/// The phase of a switch between the log and a register mode: opening, sealing or merging. Null if there is none.
/// </param>
/// <param name="WaitsFor">Nodes that must answer before the shard can leave async; null for none.</param>
/// <param name="Leader">Its leader; null if unknown.</param>
/// <param name="Term">The highest known term.</param>
/// <param name="Voters">Node ids.</param>
/// <param name="Learners">Node ids.</param>
/// <param name="InSync">
/// The replicas that must hold every write; in mode chain in the order in which writes travel. Null in modes other than sync and chain.
/// </param>
/// <param name="Slots">Number of its slots.</param>
/// <param name="CommitIndex">The highest known commit index.</param>
/// <param name="Keys">Records.</param>
/// <param name="Bytes">Bytes of keys and values.</param>
/// <param name="Approximate">
/// True during a register epoch. Keys and bytes are then the larger of two counts, that of the log's state and that of the epoch,
/// because only a merge can tell how many keys are in both.
/// </param>
/// <param name="Replicas">The replicas that answered.</param>
/// <param name="Moves">Moves of its slots.</param>
internal sealed record ShardOverview(
    int Id, string State, string Mode, bool? Open, string? Switching, IReadOnlyList<string>? WaitsFor, string? Leader, ulong Term,
    IReadOnlyList<string> Voters, IReadOnlyList<string> Learners, IReadOnlyList<string>? InSync,
    int Slots, ulong CommitIndex, long Keys, long Bytes, bool Approximate, IReadOnlyList<ReplicaOverview> Replicas,
    IReadOnlyList<MoveDocument> Moves)
{
    /// <summary>The transfers that the shard's leader is sending; null for none.</summary>
    public IReadOnlyList<TransferDocument>? Transfers { get; init; }

    /// <summary>The shard's Redis databases; null for none.</summary>
    public IReadOnlyList<DatabaseDocument>? Databases { get; init; }

    /// <summary>The shard's cross-shard transactions; null if it has seen none.</summary>
    public TransactionsDocument? Transactions { get; init; }

    /// <summary>Combines what the asked node reports about a shard with what its replicas report.</summary>
    public static ShardOverview Of(ShardDocument shard, IReadOnlyList<(string Node, ReplicaDocument Replica)> replicas)
    {
        // Several replicas may claim to lead, and the one with the highest term is the newest. Both values are null if none claims it.
        var (claimedLeader, leaderReport) = replicas.Where(r => string.Equals(r.Replica.Role, "leader", StringComparison.Ordinal))
            .OrderByDescending(r => r.Replica.Term)
            .FirstOrDefault();

        // The leader's own report wins over what the queried node has heard, unless that node knows a later term.
        var leader = leaderReport is not null && leaderReport.Term >= shard.Term ? claimedLeader : shard.Leader;
        var commit = replicas.Count == 0 ? 0 : replicas.Max(r => r.Replica.CommitIndex);
        var mostCurrent = replicas.Select(static r => r.Replica)
            .OrderByDescending(static r => r.LastApplied)
            .ThenByDescending(KeysOf)
            .FirstOrDefault();
        var bestInformed = leaderReport ?? mostCurrent;
        var epoch = bestInformed?.Epoch;
        return new ShardOverview(
            shard.Id, shard.State, shard.Mode, shard.Open,
            Switching: epoch is { Phase: not "open" } ? epoch.Phase : null,
            WaitsFor: epoch is { Phase: "sealing" } ? epoch.Missing : null,
            Leader: leader,
            Term: Math.Max(shard.Term, leaderReport?.Term ?? 0),
            Voters: shard.Voters ?? [],
            Learners: shard.Learners ?? [],
            InSync: InSyncOf(shard.Mode, leader, shard.InSync ?? []),
            Slots: shard.Slots,
            CommitIndex: commit,
            Keys: mostCurrent is null ? 0 : KeysOf(mostCurrent),
            Bytes: mostCurrent is null ? 0 : Math.Max(mostCurrent.Bytes, mostCurrent.Epoch?.Bytes ?? 0),
            Approximate: mostCurrent?.Epoch is { Keys: > 0 },
            Replicas: [.. replicas.Select(r => ReplicaOverview.Of(r.Node, r.Replica, commit))],
            Moves: shard.Moves ?? [])
        {
            Transfers = shard.Transfers,
            Databases = mostCurrent?.Databases,
            Transactions = TransactionsOf(replicas.Select(static r => r.Replica), bestInformed),
        };
    }

    /// <summary>
    /// Sums the transaction counters of all replicas, and takes the open transactions from the best informed replica alone. Null if no
    /// replica reports transactions.
    /// </summary>
    private static TransactionsDocument? TransactionsOf(IEnumerable<ReplicaDocument> replicas, ReplicaDocument? bestInformed)
    {
        var reports = replicas.Select(static replica => replica.Transactions).OfType<TransactionsDocument>().ToList();
        if (reports.Count == 0)
        {
            return null;
        }

        var withOpenTransactions = bestInformed?.Transactions ?? new(0, 0, 0);
        return withOpenTransactions with
        {
            Committed = reports.Sum(static report => report.Committed),
            Conflicts = reports.Sum(static report => report.Conflicts),
        };
    }

    /// <summary>Records of a replica; approximate during a register epoch.</summary>
    public static long KeysOf(ReplicaDocument replica) => Math.Max(replica.Keys, replica.Epoch?.Keys ?? 0);

    /// <summary>
    /// The replicas that must hold every write. In mode chain they are in the order of docs/operate/modes.md: the leader, then the next
    /// higher ids, then the lowest ones up to the leader. Null in modes other than sync and chain.
    /// </summary>
    public static IReadOnlyList<string>? InSyncOf(string mode, string? leader, IReadOnlyList<string> inSync)
    {
        if (mode is not "chain" || leader is null)
        {
            return mode is "sync" or "chain" ? inSync : null;
        }

        string[] others = [.. inSync.Where(id => id != leader).Order(StringComparer.Ordinal)];
        return [
            leader,
            .. others.Where(id => string.CompareOrdinal(id, leader) > 0),
            .. others.Where(id => string.CompareOrdinal(id, leader) < 0)];
    }

    /// <summary>The mode, with the phase of a switch if there is one.</summary>
    public string ModeText() => this switch
    {
        { Switching: not null } => $"{Mode} ({Switching})",
        { Open: false } => $"{Mode} (as raft)",
        _ => Mode,
    };

    /// <summary>The voters, then the learners as <c>n4?</c>.</summary>
    public string MembersText() => string.Join(' ', Voters.Concat(Learners.Select(static l => l + "?")));

    /// <summary>The in-sync set; in mode chain with arrows. A dash in modes without such a set.</summary>
    public string InSyncText() => InSync is null ? "-" : string.Join(Mode == "chain" ? "→" : " ", InSync);

    /// <summary>The replicas that lag, as <c>n3:12</c> (entries), and the voters that do not answer, as <c>n2:?</c>.</summary>
    public string LagText()
    {
        var lagging = Replicas.Where(r => r.Lag > 0 && r.Role is not "removed").Select(r => $"{r.Node}:{r.Lag}");
        var silent = Voters.Where(v => !Replicas.Any(r => string.Equals(r.Node, v, StringComparison.Ordinal))).Select(v => $"{v}:?");
        return string.Join(' ', lagging.Concat(silent)) is { Length: > 0 } text ? text : "0";
    }
}

/// <summary>
/// A replica. <paramref name="Lag"/> is the number of committed entries that it has not applied. <paramref name="Keys"/> counts
/// the log's state; <paramref name="Epoch"/> has the counts of the register epoch.
/// </summary>
internal sealed record ReplicaOverview(
    string Node, string Role, ulong Term, ulong CommitIndex, ulong LastApplied, ulong LastLogIndex, ulong SnapshotIndex, ulong Lag,
    bool Admitted, long Keys, EpochDocument? Epoch)
{
    /// <summary>Converts a replica's own report.</summary>
    public static ReplicaOverview Of(string node, ReplicaDocument replica, ulong commit) => new(
        node, replica.Role, replica.Term, replica.CommitIndex, replica.LastApplied, replica.LastLogIndex, replica.SnapshotIndex,
        commit - Math.Min(commit, replica.LastApplied), replica.Admitted, replica.Keys, replica.Epoch);
}
