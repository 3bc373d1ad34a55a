using System.Globalization;
using System.Text;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Testing;

namespace Flotilla.Simulation;

/// <summary>
/// Writes the events of a run, line by line, for people and for the test that a seed repeats exactly. Without a writer it costs nothing.
/// </summary>
public sealed class Transcript(TextWriter? writer, Scheduler scheduler)
{
    /// <summary>There is a writer. Only then create lines.</summary>
    public bool On => writer is not null;

    /// <summary>Writes a line with the virtual time. Check <see cref="On"/> before creating the text.</summary>
    public void Line(string text) =>
        writer?.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{scheduler.NowUs / 1e6,10:F6} {text}"));

    /// <summary>Describes a message briefly.</summary>
    public static string Describe(Message message) => message switch
    {
        AppendEntries m =>
            $"append {m.Term} after {m.PrevLogIndex}/{m.PrevLogTerm} +{m.Entries.Count} commit {m.LeaderCommit} round {m.Round}",
        AppendEntriesReply m => m.Success
            ? $"appended {m.Term} match {m.MatchIndex} round {m.Round}{(m.NoSpace ? " no space" : "")}"
            : $"refused {m.Term} at {m.RejectedIndex}, try {m.ConflictIndex}/{m.ConflictTerm}",
        InstallSnapshot m => $"install {m.Term} snapshot {m.Snapshot} {m.Offset}+{m.Data.Length} of {m.Snapshot.Bytes}",
        InstallSnapshotReply m => $"installed {m.Term} next {m.NextOffset} match {m.MatchIndex}",
        RequestVote m =>
            $"{(m.PreVote ? "pre-vote" : "vote")}? {m.Term} last {m.LastLogIndex}/{m.LastLogTerm}{(m.Transfer ? " transfer" : "")}",
        RequestVoteReply m => $"{(m.PreVote ? "pre-vote" : "vote")} {m.Term} {(m.Granted ? "granted" : "refused")}",
        _ => message.ToString(),
    };

    /// <summary>Describes a write of registers briefly.</summary>
    public static string Describe(RegisterEffect.Persist persist) =>
        $"persist {persist.Number} of registers: {string.Join(", ", persist.Records.Select(Describe))}";

    /// <summary>Describes a message between registers briefly.</summary>
    public static string Describe(RegisterMessage message) => $"{message.GetType().Name} {message.Epoch} " + (message switch
    {
        Query m => $"{m.Question} {Text(m.Key)}",
        QueryReply m => $"{m.Question} {m.Stamp}",
        Store m => $"{m.Question} {Describe(m.Item)}",
        Stored m => $"{m.Question}",
        Spread m => $"{m.Question} {string.Join(", ", m.Items.Select(static i => Describe(i)))}",
        SpreadReply m => $"{m.Question}",
        MergeQuery m => $"{m.Question} behind {Text(m.After)}{(m.Known is { } known ? $" up to {Text(known.Through)}" : "")}",
        MergeReply m => $"{m.Question} {string.Join(", ", m.Items.Select(static i => Describe(i)))}{(m.IsLast ? " last" : "")}",
        RangeQuery m => $"{m.Question} from {Text(m.From)}",
        RangeReply m => $"{m.Question} {string.Join(", ", m.Items.Select(static i => Describe(i)))}{(m.IsLast ? " last" : "")}",
        _ => "",
    });

    /// <summary>Describes a message about a move briefly.</summary>
    public static string Describe(MoveMessage message) => message switch
    {
        MoveMessage.Offer m => $"offer {m.Id} {m.Attempt} of {m.Slots.Count} slots",
        MoveMessage.Data m => $"data {m.Id} {m.Attempt} chunk {m.Number} of {m.Items.Length} bytes",
        MoveMessage.Ready m => $"ready? {m.Id} {m.Attempt}",
        MoveMessage.Decide m => $"decide! {m.Id} {m.Attempt} after {m.Chunks} chunks",
        MoveMessage.GiveUp m => $"give up? {m.Id}",
        MoveMessage.Over m => $"over {m.Id} floor {m.Floor}",
        MoveMessage.Answer m => $"is {m.State} {m.Id} {m.Attempt} chunks {m.Chunks}",
        _ => message.ToString(),
    };

    /// <summary>Describes a step briefly.</summary>
    public static string Describe(ShardLogEntry step) => step switch
    {
        ShardLogEntry.Begin s => $"Begin to shard {s.TargetShard} of {s.Slots.Count} slots",
        ShardLogEntry.Receive s => $"Receive {s.Id} {s.Attempt} of {s.Slots.Count} slots",
        ShardLogEntry.Stage s => $"Stage {s.Id} {s.Attempt} {s.Number}",
        ShardLogEntry.Purge s => $"Purge {s.Walk}",
        _ => step.ToString(),
    };

    private static string Describe(RegisterRecord record) => record switch
    {
        RegisterRecord.Milestone m => $"{m.Kind} {m.Epoch}",
        RegisterRecord.Held h => Describe(h.Item),
        _ => record.ToString(),
    };

    private static string Describe(in Item item) =>
        $"{Text(item.Key)}{(item.IsGone ? "" : "=" + Workload.Keys.Short(Text(item.Value)))}@{item.Stamp}";

    private static string Text(ReadOnlyMemory<byte> bytes) => Workload.Keys.Text(bytes);

    /// <summary>Describes a write of a replica briefly.</summary>
    public static string Describe(Effect.Persist persist)
    {
        var text = new StringBuilder($"persist {persist.Sequence}");
        if (persist.HardState is { } hard)
        {
            text.Append($" {hard}");
        }

        if (persist.Identity is not null)
        {
            text.Append(" identity");
        }

        if (persist.Entries.Count > 0)
        {
            text.Append($" entries {persist.Entries[0]}..{persist.Entries[^1]}");
        }

        return text.Append(persist.MustSync ? "" : " (lazy)").ToString();
    }
}
