using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>How a command travels. A refusal may send it another way.</summary>
internal enum DispatchKind : byte
{
    /// <summary>In one piece with its neighbours of the same slot.</summary>
    SubBatch,

    /// <summary>In a piece of its own, because it may be refused.</summary>
    Alone,

    /// <summary>While the client has nothing else under way, with memory for the longest reply, and with the text of its script.</summary>
    Long,

    /// <summary>As one of the <see cref="PlainRequests"/>.</summary>
    Plain,
}

/// <summary>A command about records that waits in a <see cref="Pipeline"/>, or one key of a command that is split.</summary>
internal struct QueuedCommand(RedisCommand entry, RespCommand command)
{
    public readonly RedisCommand Entry => entry;

    public readonly RespCommand Command => command;

    public readonly DataCommand Data => entry.Data!;

    /// <summary>The index of its key in a command that is split; else 0.</summary>
    public int SplitAt { get; init; }

    public Slot Slot { get; init; }

    /// <summary>Its keys have several slots: see <see cref="SpanningCommands"/>.</summary>
    public bool Spans { get; init; }

    /// <summary>What it runs, if it is <c>EVAL</c> or one of its forms.</summary>
    public Script? Script { get; init; }

    public DispatchKind Dispatch { get; set; }

    /// <summary>The number of its request in the present round; negative for none.</summary>
    public int Request { get; set; }

    public bool IsAnswered { get; private set; }

    /// <summary>The reply as RESP3, unless it <see cref="IsValue"/>.</summary>
    public ReadOnlyMemory<byte> Reply { get; private set; }

    /// <summary>The reply is the value of a string, which may lie in its record.</summary>
    public bool IsValue { get; private set; }

    /// <summary>The error of its request; null if it has run.</summary>
    public string? Error { get; private set; }

    /// <summary>The error is that of a limit.</summary>
    public bool IsBeyondLimit { get; set; }

    /// <summary>How its request has ended.</summary>
    public ResultCode Code { get; private set; }

    /// <summary>What its reply counts in the <see cref="PipelineMemory"/>.</summary>
    public int HeldBytes { get; set; }

    /// <summary>The number of its arguments, with the name.</summary>
    public readonly int Count => SplitAt == 0 ? command.Count : 1 + entry.KeyStep;

    /// <summary>Where its keys are.</summary>
    public readonly KeyPositions Positions => SplitAt == 0 ? entry.KeysIn(command) : new(1, 1);

    /// <summary>The number of its keys.</summary>
    public readonly int Keys => entry.LastKey < 0 ? (Count - 1) / entry.KeyStep : entry.LastKey;

    /// <summary>At least the bytes of its arguments in a batch.</summary>
    public readonly int Bytes => sizeof(int)
        + (SplitAt == 0 ? command.Bytes : this[0].Length + this[1].Length + this[Count - 1].Length + (Count * sizeof(int)));

    /// <summary>An argument. The name is argument 0.</summary>
    public readonly ReadOnlyMemory<byte> this[int at] => command[at == 0 || SplitAt == 0 ? at : SplitAt + at - 1];

    public readonly ReadOnlyMemory<byte>[] Arguments()
    {
        var arguments = new ReadOnlyMemory<byte>[Count];
        CopyTo(arguments);
        return Dispatch == DispatchKind.Long ? ScriptRequests.WithText(arguments, Data, Script) : arguments;
    }

    public readonly void CopyTo(Span<ReadOnlyMemory<byte>> arguments)
    {
        for (var at = 0; at < arguments.Length; at++)
        {
            arguments[at] = this[at];
        }
    }

    public void Answer(ReadOnlyMemory<byte> reply, bool isValue = false) => (IsAnswered, Reply, IsValue) = (true, reply, isValue);

    public void Fail(ResultCode code, string error) => (IsAnswered, Reply, Code, Error) = (true, default, code, error);
}
