using System.Runtime.InteropServices;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// The data commands that a client has sent together. They are executed in rounds (<see cref="Round"/>), and answered in order. Commands
/// for the same slot also take effect in order (docs/internals/redis.md).
/// </summary>
internal sealed partial class Pipeline
{
    /// <summary>The number of commands that can always be queued. With writes, one of the <see cref="BulkPlaces"/> allows more.</summary>
    private const int MaxTogether = 256;

    /// <summary>After this many commands, a client is not read from again until its next turn on the event loop.</summary>
    private const int MaxInTurn = 4 * RedisBatch.MaxCommands;

    /// <summary>The most keys of a command that is split.</summary>
    private const int MaxKeys = 200_000;

    /// <summary>The approximate memory for each key of a command that is split.</summary>
    private const long KeyBytes = 512;

    private readonly RedisClient _client;
    private readonly ClientStream _stream;
    private readonly List<QueuedCommand> _commands = [];
    private readonly PipelineMemory _memory;
    private readonly Round _round;
    private readonly Publishing _messages; // Queued PUBLISH commands, which arrived before all other queued commands.
    private bool _hasWrites;
    private bool _mayWait; // A command is for a shard that does not answer.

    public Pipeline(RedisClient client, ClientStream stream)
    {
        _client = client;
        _stream = stream;
        _memory = new PipelineMemory(client);
        _messages = new Publishing(client);
        _round = new Round(client, _memory);
    }

    // A subscriber must first get the messages that were published before its next commands arrived.
    private bool WantsMore => (_hasWrites || _messages.Any) && _client.Subscriptions.Count == 0 && !_client.Server.IsStopping;

    private Span<QueuedCommand> Commands => CollectionsMarshal.AsSpan(_commands);

    /// <summary>
    /// Whether the commands so far should be finished first, because this one is the first for a shard that does not answer. Later ones
    /// wait together with it.
    /// </summary>
    public bool WouldBeHeldUpBy(RedisCommand entry, RespCommand command)
    {
        if (_mayWait || entry.Data is null || _client.Database is not null || _client.Served.Probes is not { } probes)
        {
            return false;
        }

        for (var (keys, i) = (entry.KeysIn(command), 0); !_mayWait && i < keys.Count; i++)
        {
            _mayWait = probes.MayWait(command[keys[i]].Span);
        }

        return _mayWait;
    }

    /// <summary>False if no more commands can be queued, so that the pipeline must be executed first.</summary>
    public bool TryMakeRoom() => _commands.Count switch
    {
        0 => _messages.HasCapacity,
        < MaxTogether => true,
        < RedisBatch.MaxCommands => _hasWrites && _stream.TryTakePlace(),
        _ => false,
    };

    /// <summary>Receives more commands, if they have arrived and can share the commit of those that wait.</summary>
    /// <param name="commandsSoFar">How many commands the client has read in this turn.</param>
    public bool TryReceiveMore(int commandsSoFar) => WantsMore && commandsSoFar < MaxInTurn && _stream.TryReceiveMore();

    /// <summary>Adds a command, or returns false if it is neither about records nor a message.</summary>
    public bool TryAdd(RedisCommand entry, RespCommand command, Script? script = null)
    {
        if (entry.Data is null)
        {
            return _commands.Count == 0 && _messages.TryAdd(entry, command);
        }

        var slot = _client.SlotOf(entry, command);
        var queued = new QueuedCommand(entry, command) { Slot = slot.GetValueOrDefault(), Spans = slot is null, Script = script };
        var isLong = queued.Bytes > (script is null ? RedisBatch.MaxBytes : LargeBatch.MaxBytes);
        queued.Dispatch = queued.Spans ? DispatchKind.Alone : DispatchOf(in queued);
        if (isLong || (queued.Spans && !SpanningCommands.Fits(_client, in queued)))
        {
            queued.Fail(ResultCode.BadRequest, isLong || !_client.HasUsualSizes(in queued) ? _client.SizeRefusal : _client.CrossSlot);
            queued.IsBeyondLimit = isLong && script is not null;
        }
        else if (queued.Spans && (command.Count - 1) % entry.KeyStep != 0)
        {
            queued.Fail(ResultCode.BadRequest, DataErrors.WrongCount(entry.Name));
        }

        _hasWrites |= entry.Data.IsLogged;
        _commands.Add(queued);
        if (queued.IsAnswered || queued.Keys > ScanRequest.MaxKeys)
        {
            Split(_commands.Count - 1);
        }

        return true;
    }

    private DispatchKind DispatchOf(in QueuedCommand command) =>
        (_client.Database is null && PlainRequests.Knows(command.Data) && _client.LevelOf(command.Slot) < FormatLevel.RedisDatabases)
        || command is { SplitAt: > 0, Data.Joining: Joining.Values } ? DispatchKind.Plain
        : _client.HasUsualSizes(in command) && _client.HasPermissions(in command) ? DispatchKind.SubBatch
        : DispatchKind.Alone;

    /// <summary>Replaces a command by one for each key, if it allows that. In a database every command is atomic instead.</summary>
    private void Split(int index)
    {
        var whole = _commands[index];
        var (entry, command) = (whole.Entry, whole.Command);
        if (whole.Data.Joining == Joining.None || whole.Keys is < 2 or > MaxKeys || _client.Database is not null
            || !_client.HasUsualSizes(in whole))
        {
            return;
        }

        if ((command.Count - 1) % entry.KeyStep != 0)
        {
            Commands[index].Fail(ResultCode.BadRequest, DataErrors.WrongCount(entry.Name));
        }
        else if (whole.Keys * KeyBytes > RequestMemory.Small && !_client.TryHold(whole.Keys * KeyBytes))
        {
            Commands[index].Fail(ResultCode.Overloaded, $"OOM {RedisErrors.NoMemory}");
        }
        else
        {
            CollectionsMarshal.SetCount(_commands, _commands.Count + whole.Keys - 1);
            Commands[(index + 1)..^(whole.Keys - 1)].CopyTo(Commands[(index + whole.Keys)..]);
            for (var at = 1; at < command.Count; at += entry.KeyStep)
            {
                var part = new QueuedCommand(entry, command) { SplitAt = at, Slot = Slot.Of(command[at].Span) };
                _commands[index++] = part with { Dispatch = DispatchOf(in part) };
            }
        }
    }
}
