using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Node.Gateways;

/// <summary>
/// The progress of one <see cref="IGateway.ExecuteManyAsync"/>. The commands are divided into parts: consecutive commands that may be under
/// way at the same time. One part runs after the other. No part both reads and writes a key, so reads and writes of a key keep their order.
/// </summary>
internal sealed class BatchRun
{
    // For each key of the current part: true if the part reads it, false if it writes it. Null if all commands are gets, or none is.
    private readonly Dictionary<ReadOnlyMemory<byte>, bool>? _isReadByKey;
    private bool[]? _isAnsweredAhead;

    public BatchRun(IReadOnlyList<Command> commands, CallOptions options, Instant began)
    {
        Commands = commands;
        Options = options;
        Began = began;
        Answers = new Answer[commands.Count];
        Gets = commands.Count(static command => command.Kind == CommandKind.Get);
        _isReadByKey = Gets > 0 && Gets < commands.Count ? new(SameBytes.Instance) : null;
    }

    public IReadOnlyList<Command> Commands { get; }

    public CallOptions Options { get; }

    public Instant Began { get; }

    public Answer[] Answers { get; }

    /// <summary>How many of the commands are gets.</summary>
    public int Gets { get; }

    /// <summary>The index of the first command that has not begun.</summary>
    public int Next { get; set; }

    /// <summary>
    /// The commands of the current part: the index in <see cref="Commands"/>, the key's slot, and the identity by which a repeated write is
    /// recognized.
    /// </summary>
    public List<(int Index, Slot Slot, WriteIdentity? Name)> Part { get; } = [];

    /// <summary>Records the answer to a command that a fast path has served already. That command joins no part.</summary>
    public void AnswerAhead(int index, in Answer answer)
    {
        Answers[index] = answer;
        _isAnsweredAhead ??= new bool[Answers.Length];
        _isAnsweredAhead[index] = true;
    }

    /// <summary>Moves <see cref="Next"/> past the commands that are answered. False if none is left.</summary>
    public bool HasNext()
    {
        while (Next < Answers.Length && _isAnsweredAhead is not null && _isAnsweredAhead[Next])
        {
            Next++;
        }

        return Next < Answers.Length;
    }

    /// <summary>Begins an empty part. Returns how many commands it will probably have.</summary>
    public int BeginPart(int maxCommands)
    {
        // A part is expected to be as long as the previous one, and the first part to be full.
        var usualCount = Part.Count > 0 ? Part.Count : maxCommands;
        var expected = Math.Min(Answers.Length - Next, usualCount);
        Part.Clear();
        Part.EnsureCapacity(expected);
        _isReadByKey?.Clear();
        return expected;
    }

    /// <summary>Adds the next command to the part. False if the part would then both read and write its key.</summary>
    public bool TryAddToPart(in Command command, Slot slot)
    {
        if (_isReadByKey is not null)
        {
            var isFirstUseOfKey = _isReadByKey.TryAdd(command.Key, command.IsRead);
            if (!isFirstUseOfKey && _isReadByKey[command.Key] != command.IsRead)
            {
                return false;
            }
        }

        Part.Add((Next, slot, command.WriteIdentity));
        return true;
    }
}
