using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>How a command is sent to its shard. The planner chooses the first kind, and the retry policy any later one.</summary>
internal enum DispatchKind : byte
{
    /// <summary>In one request with neighbouring commands.</summary>
    SubBatch,

    /// <summary>In a sub-batch of its own, because the command may be refused.</summary>
    OwnSubBatch,

    /// <summary>
    /// In a round of its own, with memory for the largest reply, and with the text of the script, if any.
    /// </summary>
    LargestReply,

    /// <summary>As one of the <see cref="PlainRequests"/>.</summary>
    Plain,

    /// <summary>In a round of its own, as a transaction. For a read that is too large to be atomic without locks.</summary>
    Transaction,
}

/// <summary>
/// A data command that waits in a <see cref="CommandPipeline"/>, or one key of a command that is split.
/// <para>A command with several keys, such as <c>MSET a 1 b 2</c>, may be split into parts: <c>MSET a 1</c> and <c>MSET b 2</c>. Each part
/// refers to the whole command, and <see cref="SplitAt"/> says where its own arguments begin.</para>
/// </summary>
internal struct QueuedCommand(CommandEntry entry, RespCommand command)
{
    private DispatchKind _dispatch;

    /// <summary>The description of the command in the table of commands.</summary>
    public readonly CommandEntry Entry => entry;

    /// <summary>The whole command as the client sent it.</summary>
    public readonly RespCommand Command => command;

    /// <summary>The implementation that runs on the replicas.</summary>
    public readonly DataCommand Data => entry.Data!;

    /// <summary>For a part of a split command, the argument index of the part's key; otherwise 0.</summary>
    public int SplitAt { get; init; }

    /// <summary>The slot of the command's keys. It has no meaning if the command <see cref="Spans"/> slots.</summary>
    public Slot Slot { get; init; }

    /// <summary>True if the command's keys are in several slots; see <see cref="SpanningPlan"/>.</summary>
    public bool Spans { get; init; }

    /// <summary>The script to run, if the command is <c>EVAL</c> or one of its variants.</summary>
    public Script? Script { get; init; }

    /// <summary>How the command is sent at its next attempt. Only <see cref="Retry"/> changes it.</summary>
    public DispatchKind Dispatch
    {
        readonly get => _dispatch;
        init => _dispatch = value;
    }

    /// <summary>The number under which <see cref="Node.ILocalReads"/> has the reply, if the command was read on this node.</summary>
    public int LocalRead { get; set; }

    /// <summary>True once the command has its reply or its error.</summary>
    public bool IsAnswered { get; private set; }

    /// <summary>The reply as RESP3, unless it <see cref="IsValue"/>.</summary>
    public ReadOnlyMemory<byte> Reply { get; private set; }

    /// <summary>True if <see cref="Reply"/> is the unencoded value of a string. Its bytes may still belong to the record.</summary>
    public bool IsValue { get; private set; }

    /// <summary>The error with which the command's request failed; null if the command has run.</summary>
    public string? Error { get; private set; }

    /// <summary>True if the command failed because it exceeded a limit.</summary>
    public bool IsBeyondLimit { get; set; }

    /// <summary>The result code of the command's request.</summary>
    public ResultCode Code { get; private set; }

    /// <summary>The bytes that the <see cref="PipelineMemory"/> has counted for the command's reply.</summary>
    public int HeldBytes { get; set; }

    /// <summary>
    /// True if the command can't share a round with other commands. Among the plain commands, these are the ones that fetch whole records:
    /// commands with several keys or a pattern, and TTL commands.
    /// </summary>
    public readonly bool RunsByItself => Dispatch switch
    {
        DispatchKind.LargestReply or DispatchKind.Transaction => true,
        DispatchKind.Plain => Keys > 1 || Data is { MatchFrom: > 0 } or { Name: "ttl" or "pttl" or "expiretime" or "pexpiretime" },
        _ => false,
    };

    /// <summary>The number of arguments, including the command's name.</summary>
    public readonly int Count => SplitAt == 0 ? command.Count : 1 + entry.KeyStep;

    /// <summary>The positions of the keys among the arguments.</summary>
    public readonly KeyPositions Positions => SplitAt == 0 ? entry.KeysIn(command) : new(1, 1);

    /// <summary>The number of the command's keys. A negative <c>LastKey</c> means that the keys continue to the last argument.</summary>
    public readonly int Keys => entry.LastKey < 0 ? (Count - 1) / entry.KeyStep : entry.LastKey;

    /// <summary>An upper bound on the size of the command's arguments in a batch.</summary>
    public readonly int Bytes => sizeof(int) + (SplitAt == 0 ? command.Bytes : BytesOfPart);

    // A part consists of the name, the key and perhaps a value, each with a length. Without a value, the key is counted twice.
    private readonly int BytesOfPart => this[0].Length + this[1].Length + this[Count - 1].Length + (Count * sizeof(int));

    /// <summary>An argument. The name is argument 0. In a part of a split command, argument 1 is the part's own key.</summary>
    public readonly ReadOnlyMemory<byte> this[int at] => command[at == 0 || SplitAt == 0 ? at : SplitAt + at - 1];

    /// <summary>The arguments to send. For <see cref="DispatchKind.LargestReply"/>, they include the text of the script.</summary>
    public readonly ReadOnlyMemory<byte>[] Arguments()
    {
        var arguments = new ReadOnlyMemory<byte>[Count];
        CopyTo(arguments);
        return Dispatch == DispatchKind.LargestReply ? ScriptRequests.WithText(arguments, Data, Script) : arguments;
    }

    /// <summary>Fills a span of <see cref="Count"/> elements with the arguments.</summary>
    public readonly void CopyTo(Span<ReadOnlyMemory<byte>> arguments)
    {
        for (var at = 0; at < arguments.Length; at++)
        {
            arguments[at] = this[at];
        }
    }

    /// <summary>Prepares the command for its next attempt, as the <see cref="PipelineRetryPolicy"/> has decided.</summary>
    public void Retry(NextStep step) => _dispatch = step switch
    {
        NextStep.SendAgain => _dispatch,
        NextStep.SendAlone => DispatchKind.OwnSubBatch,
        NextStep.SendWithLargestReply => DispatchKind.LargestReply,
        NextStep.SendPlain => DispatchKind.Plain,
        NextStep.SendAsTransaction => DispatchKind.Transaction,
        _ => throw new ArgumentOutOfRangeException(nameof(step), step, "This step does not resend a single command."),
    };

    /// <summary>Gives the command its reply, which is either encoded as RESP3 or the value of a string.</summary>
    public void Answer(ReadOnlyMemory<byte> reply, bool isValue = false)
    {
        IsAnswered = true;
        Reply = reply;
        IsValue = isValue;
    }

    /// <summary>Gives the command an error as its reply.</summary>
    public void Fail(ResultCode code, string error)
    {
        IsAnswered = true;
        Reply = default;
        Code = code;
        Error = error;
    }
}
