using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;

namespace Flotilla.Shards.Admission.Writes;

/// <summary>A write that is not proposed yet. The memory of its command does not change until it is answered.</summary>
internal readonly record struct PendingWrite(RequestId Id, ParsedCommand Parsed, Instant Deadline)
{
    /// <summary>The original request, once its scripts were replaced by traces; otherwise null.</summary>
    public ScriptRequest? Script { get; init; }
}

/// <summary>
/// The original form of a batch with Lua scripts. The leader runs the scripts, and logs only their effects (<em>traces</em>). It keeps the
/// original to run the scripts again, should the records change before the traces are applied.
/// </summary>
internal sealed class ScriptRequest(Command command)
{
    public Command Command => command;

    /// <summary>Whether the slot's time must be held for the next run, because a record that was read expired before the commit.</summary>
    public bool NeedsHold { get; set; }

    /// <summary>The work of replaying the traces of the last run, as the leader has measured it.</summary>
    public long TracedWork { get; set; }
}

/// <summary>What a stage says about a write that arrives.</summary>
internal closed record Verdict
{
    /// <summary>The write goes on to the next stage.</summary>
    public static Verdict Pass { get; } = new Passed();

    /// <summary>The write is refused: it would have to wait, but too many writes are already waiting.</summary>
    public static Verdict QueueFull { get; } = new Refuse(CommandResult.Of(BusyCause.Queue));

    /// <summary>The stage has queued the write.</summary>
    public sealed record Wait(HeldWrite Write) : Verdict;

    /// <summary>The stage refuses the write.</summary>
    public sealed record Refuse(CommandResult Refusal) : Verdict;

    private sealed record Passed : Verdict;
}

/// <summary>
/// One rule on the <see cref="WritePath"/>. It only says which writes pass, wait or are refused. Their deadlines and their answers
/// are not its concern, and it knows no other stage. The path lists its stages in their order. Writes to registers pass none of them.
/// </summary>
internal interface IWriteStage
{
    /// <summary>Why writes wait here. No other stage has the same reason.</summary>
    WaitReason WaitsFor { get; }

    /// <summary>When <see cref="Release"/> has work, if nothing else happens before.</summary>
    Instant NextRelease { get; }

    Verdict Admit(in PendingWrite write);

    /// <summary>Ends the waits that are over, by <see cref="WritePath.Pass"/> or <see cref="WritePath.Refuse"/>. Once a flush.</summary>
    void Release(ClockReading clock);

    /// <summary>Drops the queued writes that were refused meanwhile, at their deadline or because this replica no longer leads.</summary>
    void ForgetRefused();
}
