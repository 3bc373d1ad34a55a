using Flotilla.Raft;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.Requests;

namespace Flotilla.Shards.Admission;

/// <summary>
/// A request that a replica has put aside in its <see cref="HeldRequests"/>, for example until a lock is free. It has had no effect here
/// yet, so it can safely be refused.
/// </summary>
/// <param name="deadline">When it is refused.</param>
internal abstract class HeldRequest(Instant deadline)
{
    public Instant Deadline => deadline;

    public WaitReason WaitsFor { get; set; }

    /// <summary>The request's list node in <see cref="HeldRequests"/>; null once the request is no longer held.</summary>
    public LinkedListNode<HeldRequest>? Place { get; set; }

    /// <summary>False once the request was passed on or refused. A queue that still contains it must then drop it.</summary>
    public bool IsHeld => Place is not null;

    /// <summary>The result that the request gets when its deadline has passed.</summary>
    public virtual CommandResult LateRefusal => WaitsFor switch
    {
        WaitReason.Quota => CommandResult.Of(BusyCause.Queue),
        WaitReason.Scripts => CommandResult.Of(BusyCause.Scripts),
        WaitReason.Lock => CommandResult.Of(ResultCode.Locked),
        WaitReason.Heavy => CommandResult.Of(BusyCause.LargeWrites),
        _ => CommandResult.Of(ResultCode.NoQuorum),
    };

    public abstract void Answer(CommandResult result, ReplicaOutput output);
}

/// <summary>A write that an <see cref="IWriteStage"/> holds back.</summary>
internal class HeldWrite(PendingWrite write, Instant deadline) : HeldRequest(deadline)
{
    /// <summary>
    /// A command that is longer than this waits unparsed, and is parsed again when it is needed. The parsed form may take eight times the
    /// memory of the command's bytes, and only those bytes are counted against the node's memory.
    /// </summary>
    private const int MaxParsedBytes = 512;

    private ParsedCommand? _parsed = write.Parsed.Command.Value.Length <= MaxParsedBytes ? write.Parsed : null;

    public RequestId Id { get; } = write.Id;

    /// <summary>When the sender of the write stops waiting. A stage may end the wait earlier.</summary>
    public Instant ClientDeadline { get; } = write.Deadline;

    public Command Command { get; private set; } = write.Parsed.Command;

    /// <inheritdoc cref="PendingWrite.Script"/>
    public ScriptRequest? Script { get; set; } = write.Script;

    /// <summary>The parsed command. A stage may replace it, for example a script by the commands that the script has called.</summary>
    public ParsedCommand Parsed
    {
        get => _parsed ??= ParsedCommand.Of(Command);
        set
        {
            _parsed = value;
            Command = value.Command;
        }
    }

    public override void Answer(CommandResult result, ReplicaOutput output) => output.Replies.Add((Id, result));
}

/// <summary>A request that the <see cref="ModeRouter"/> holds back.</summary>
internal sealed class HeldCall(RegisterCall call) : HeldRequest(call.Deadline)
{
    public RegisterCall Call => call;

    /// <summary>If a write's outcome was unknown, it is still reported as unknown when its retry times out.</summary>
    public override CommandResult LateRefusal => call.Retry is { } name ? CommandResult.Of(new Reason.Unclear(name)) : base.LateRefusal;

    public override void Answer(CommandResult result, ReplicaOutput output) => output.Answer(call, result);
}
