using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Transactions;

/// <summary>Short ways to write steps. An attempt is one number: its id and its number. Lower ones are older.</summary>
internal static class StepWords
{
    public static Party Here { get; } = new(new ShardId(1), new GroupId(7));

    public static Party There { get; } = new(new ShardId(2), new GroupId(8));

    /// <summary>The part that each <see cref="Decide"/> names.</summary>
    public static PartName PartThere { get; } = new(There, new LogIndex(77));

    public static TransactionAttempt Attempt(uint number) =>
        new(number, Here, number, 1000 * (100 - number), TransactionAttempt.FirstTimeoutMs);

    /// <summary>An atomic batch that adds 1 to each key.</summary>
    public static Command Count(params string[] keys) => Command.Atomic([.. keys.Select(static key => Command.Increment(B(key), 1))]);

    public static Command Prepare(uint attempt, Command share) =>
        new TransactionStep(StepKind.Prepare, Attempt(attempt), Here.Group, share) { IsOneOfSeveral = true }.ToCommand();

    /// <summary>A step that waits for anybody.</summary>
    public static Command InOrder(StepKind kind, uint attempt, Command share) =>
        new TransactionStep(kind, Attempt(attempt), Here.Group, share).ToCommand();

    public static Command Decide(uint attempt, Command share, Party? anchor = null) =>
        new TransactionStep(StepKind.Decide, Attempt(attempt), (anchor ?? Here).Group, share) { IsOneOfSeveral = true, Parts = [PartThere] }
            .ToCommand();

    public static Command Commit(uint attempt, CommandResult prepared) =>
        new Settlement.Finish(Here.Group, [(attempt, TransactionStep.PreparedIn(prepared).Index)]).ToCommand();

    public static Command Drop(uint attempt) => new Settlement.Finish(Here.Group, [(attempt, LogIndex.Zero)]).ToCommand();

    public static Command Abort(uint attempt) => new Settlement.Abort(Here.Group, There.Group, [Attempt(attempt)]).ToCommand();

    public static Command Forget(uint attempt, Party finished) => new Settlement.Forget(Here.Group, finished.Group, [attempt]).ToCommand();

    public static bool SaysCommitted(CommandResult aborted) =>
        Assert.IsType<Settlement.Finish>(Settlement.Decode(aborted.Value)).Attempts[0].Committed == PartThere.Index;
}
