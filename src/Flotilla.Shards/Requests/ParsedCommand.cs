using System.Diagnostics.CodeAnalysis;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Topology;

namespace Flotilla.Shards.Requests;

/// <summary>
/// A command with the decoded contents of its value. The gateway, the leader's admission and the code that applies an entry each parse a
/// command once, and then use this instead of the bytes. Parsing a plain command, such as a put, allocates nothing.
/// </summary>
public readonly record struct ParsedCommand
{
    private readonly Command _command;

    private ParsedCommand(in Command command)
    {
        _command = command;
        Slot = Slot.Of(command.Key.Span);
    }

    /// <summary>The result of <see cref="Keys"/> for a <see cref="Step"/>, which needs it many times.</summary>
    private ReadOnlyMemory<byte>[]? AllKeys { get; init; }

    /// <summary>The keys that a <see cref="Step"/> names; empty for other commands.</summary>
    internal ReadOnlySpan<ReadOnlyMemory<byte>> KeysOfStep => AllKeys is null ? [] : AllKeys.AsSpan(1);

    /// <summary>The command as it is sent and logged.</summary>
#pragma warning disable RS0030 // This attribute only informs the compiler.
    [UnscopedRef]
#pragma warning restore RS0030
    public ref readonly Command Command => ref _command;

    /// <summary>
    /// The commands of a Redis batch, whether it stands alone or is carried by a transaction's <see cref="Step"/>; otherwise null.
    /// </summary>
    public DecodedBatch? Redis { get; private init; }

    /// <summary>
    /// The commands of an atomic batch, whether it stands alone or is carried by a transaction's <see cref="Step"/>; otherwise null.
    /// </summary>
    public List<Command>? Atomic { get; private init; }

    /// <summary>The two-phase commit request in a <see cref="CommandKind.Transact"/>; otherwise null.</summary>
    public TransactionStep? Step { get; private init; }

    /// <summary>The clean-up message of a two-phase commit in a <see cref="CommandKind.Settle"/>; otherwise null.</summary>
    public Settlement? Settlement { get; private init; }

    /// <summary>What the command does.</summary>
    public CommandKind Kind => Command.Kind;

    /// <summary>Whether the command contains several commands, and so may name several records.</summary>
    public bool IsBatch => Redis is not null || Atomic is not null;

    /// <summary>Whether the command replaces or removes one record unconditionally, which is no reason to cache that record.</summary>
    public bool IsBlindWrite => Kind is CommandKind.Put or CommandKind.Delete;

    /// <summary>The slot to which the command is routed.</summary>
    public Slot Slot { get; }

    /// <summary>The format level that a shard needs for the command.</summary>
    public int Level => Redis?.Level ?? FormatLevel.Oldest;

    /// <summary>Parses a command. The parts are slices of its value.</summary>
    /// <exception cref="MalformedPayloadException">The value is not valid for the command's kind.</exception>
    public static ParsedCommand Of(in Command command)
    {
        switch (command.Kind)
        {
            case CommandKind.RedisBatch or CommandKind.RedisRead:
                return new(in command) { Redis = RedisBatch.Decode(in command) };
            case CommandKind.Atomic:
                return new(in command) { Atomic = AtomicBatch.CommandsOf(in command) };
            case CommandKind.Transact:
                var step = TransactionStep.Of(in command);
                var share = Of(step.Share);
                return new(in command) { Step = step, Redis = share.Redis, Atomic = share.Atomic, AllKeys = share.Keys() };
            case CommandKind.Settle:
                return new(in command) { Settlement = Settlement.Decode(command.Value) };
            default:
                return new(in command);
        }
    }

    /// <summary>Parses a command that may be malformed. If it is, the result is false, and the parsed command has no parts.</summary>
    public static bool TryParse(in Command command, out ParsedCommand parsed)
    {
        try
        {
            parsed = Of(in command);
            return true;
        }
        catch (MalformedPayloadException)
        {
            parsed = new(in command);
            return false;
        }
    }

    /// <summary>The keys whose records the command needs, beginning with <see cref="Command.Key"/>. May contain duplicates.</summary>
    public ReadOnlyMemory<byte>[] Keys() => this switch
    {
        { AllKeys: { } keys } => keys,
        { Redis: { } batch } => batch.KeysBehind(Command.Key),
        { Atomic: { } items } => [Command.Key, .. items.Select(static item => item.Key)],
        _ => [Command.Key],
    };

    /// <summary>The keys whose records must be in memory together when the command begins.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> KeysToBegin() => Redis is { FetchesAsItRuns: true }
        ? [Command.Key, .. Redis.Watched.Select(static item => item.Key), .. Redis.KeysToBegin().Select(static item => item.Key)]
        : Keys();

    /// <summary>The slots of the command's keys. At a replica, only a transaction step can have more than one.</summary>
    internal Slot[] Slots() => Step is null ? [Slot] : [.. Keys().Select(static key => Slot.Of(key.Span)).Distinct()];

    /// <summary>Whether the command may increase the space that records take.</summary>
    /// <param name="exists">Whether a key has a record. Called only for counters, which grow only when they are created.</param>
    internal bool MayGrow(Func<ReadOnlyMemory<byte>, bool> exists)
    {
        if (Redis is { Head.Prefix: var database })
        {
            return Redis.Commands.Any(item =>
                Growth.IsPossible(item.Command, item.Arguments, key => exists(RedisDatabase.KeyOf(database, key))));
        }

        return Atomic is null ? MayGrow(Command, exists) : Atomic.Exists(item => MayGrow(in item, exists));
    }

    /// <summary>Whether a command that is not a batch may increase the space that records take.</summary>
    internal static bool MayGrow(in Command plain, Func<ReadOnlyMemory<byte>, bool> exists) => plain.Kind switch
    {
        CommandKind.Put or CommandKind.PutIfAbsent or CommandKind.CompareAndSwap or CommandKind.LearnKeys => true,
        CommandKind.Increment => !exists(plain.Key),
        _ => false,
    };
}
