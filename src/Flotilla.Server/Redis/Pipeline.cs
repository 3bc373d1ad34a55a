using Flotilla.Node;
using Flotilla.Shards;
using Flotilla.Shards.Redis;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// The usual commands about records. They become requests as other protocols make them, of which many are carried out together. Takes a
/// command only if nothing in it is unusual; <see cref="DataRequests"/> handles the rest, errors included.
/// </summary>
internal sealed class Pipeline(RedisClient client)
{
    /// <summary>
    /// The most requests that are carried out together, but for a command that is more by itself. A get must wait for the write before it,
    /// so a batch can take one commit for each pair of them, and all must be done before the requests' deadline.
    /// </summary>
    private const int MaxTogether = 256;

    /// <summary>The most keys of one command.</summary>
    private const int MaxKeys = 100_000;

    /// <summary>A command such as <c>HGET</c> searches its whole value. After so many bytes it goes on in the thread pool.</summary>
    private const int MaxSearchedBytes = 64 << 10;

    private const int FlushBytes = 32 << 10;
    private const long MsPerSecond = 1000;
    private const string Partly = "UNCERTAIN keys are changed one by one, and only a part of them may have been. The first error: ";

    private readonly List<Command> _commands = [];
    private readonly List<Waiting> _waiting = [];
    private readonly PipelineMemory _memory = new(client);
    private bool _mayWait; // A command is for a shard that does not answer.
    private readonly Publishing _messages = new(client); // They came before all other commands that wait.

    private enum Form
    {
        Value,
        Values,
        Ok,
        OkOrNull,
        Bit,
        Number,
        Found,
        Deleted,
        Encoded,
        PartOfValue,
    }

    /// <summary>False if no more commands should be carried out together.</summary>
    public bool TryMakeRoom() =>
        _commands.Count == 0 ? _messages.HasRoom : _commands.Count < MaxTogether && _memory.TryFit(_commands.Count + 1);

    /// <summary>
    /// Whether the commands so far should be finished first, because this one is the first for a shard that does not answer. Later ones
    /// wait together with it.
    /// </summary>
    public bool WouldBeHeldUpBy(RedisCommand entry, RespCommand command)
    {
        if (_mayWait || entry.Data is null || client.Served.Probes is not { } probes)
        {
            return false;
        }

        for (var i = entry.FirstKey; !_mayWait && entry.IsKey(i, command.Count); i += entry.KeyStep)
        {
            _mayWait = probes.MayWait(command[i].Span);
        }

        return _mayWait;
    }

    /// <summary>Adds a command, or returns false if it is none of the usual ones.</summary>
    public bool TryAdd(RedisCommand entry, RespCommand command)
    {
        if (entry.Plain == PlainCommand.None || !HasUsualSizes(entry, command))
        {
            return TryAddRedisBatch(entry, command) || TryAddRead(entry, command)
                || (_waiting.Count == 0 && _messages.TryAdd(entry, command));
        }

        var before = _commands.Count;
        if (TryRead(entry.Plain, command) is not { } form)
        {
            _commands.RemoveRange(before, _commands.Count - before);
            return TryAddRedisBatch(entry, command);
        }

        _waiting.Add(new Waiting(entry, command, form, _commands.Count - before));
        return true;
    }

    /// <summary>
    /// Adds a command that runs on the replicas. It must have one key: those of different keys take effect in any order.
    /// </summary>
    private bool TryAddRedisBatch(RedisCommand entry, RespCommand command)
    {
        if (entry is not { Data.IsWrite: true, FirstKey: 1, LastKey: 1 } || !LongReplies.TryReserve(client, entry, command))
        {
            return false;
        }

        _commands.Add(RedisBatch.Of([DataRequests.ArgumentsOf(command)], []));
        _waiting.Add(new Waiting(entry, command, Form.Encoded, 1));
        return true;
    }

    /// <summary>Adds a command such as <c>HMGET</c>, whose reply follows from one value. A get does not tell the expiry.</summary>
    private bool TryAddRead(RedisCommand entry, RespCommand command)
    {
        if (entry is not { Data.IsWrite: false, FirstKey: 1, LastKey: 1, Name: not ("ttl" or "pttl" or "expiretime" or "pexpiretime") }
            || entry.Name == "hscan" // Its pattern is not matched on the loop.
            || !HasUsualSizes(entry, command))
        {
            return false;
        }

        _commands.Add(Command.Get(command[1]));
        _waiting.Add(new Waiting(entry, command, Form.PartOfValue, 1));
        return true;
    }

    /// <summary>Carries out the commands, and writes the replies.</summary>
    /// <param name="nextMayWait">The next command is for a shard that does not answer.</param>
    public async ValueTask FinishAsync(bool nextMayWait = false)
    {
        _mayWait = nextMayWait;
        if (_messages.Any)
        {
            await _messages.FinishAsync();
        }

        if (_waiting.Count == 0)
        {
            return;
        }

        try
        {
            await client.FlushAsync(); // Finished replies must not wait for a shard.
            Answer[] answers;
            if (_commands.Count == 1)
            {
                answers = [await client.Served.Gateway.ExecuteAsync(_commands[0], client.Options)];
            }
            else if (_commands.Count <= IGateway.MaxBatch)
            {
                answers = await client.Served.Gateway.ExecuteManyAsync(_commands, client.Options);
            }
            else
            {
                answers = new Answer[_commands.Count];
                for (var from = 0; from < answers.Length; from += IGateway.MaxBatch)
                {
                    var some = _commands.GetRange(from, Math.Min(IGateway.MaxBatch, answers.Length - from));
                    (await client.Served.Gateway.ExecuteManyAsync(some, client.Options)).CopyTo(answers, from);
                }
            }

            _memory.Keep(_commands, answers);
            await ReplyAsync(answers);
            client.Meter.End();
        }
        finally
        {
            _commands.Clear();
            _commands.Capacity = Math.Min(_commands.Capacity, 2 * MaxTogether);
            _waiting.Clear();
        }
    }

    private async ValueTask ReplyAsync(Answer[] answers)
    {
        var (at, searched) = (0, 0);
        foreach (var waiting in _waiting)
        {
            var its = new ArraySegment<Answer>(answers, at, waiting.Count);
            at += waiting.Count;
            client.BeginReply(waiting.Entry);
            if (waiting.Entry.Class == CommandClass.Read)
            {
                CountLookups(its);
            }

            if (waiting.Form == Form.Number && its[0].Result.Code == ResultCode.BadRequest)
            {
                client.Reply.WriteError(await GuessIncrementErrorAsync(_commands[at - 1]));
            }
            else if (waiting.Form == Form.PartOfValue)
            {
                if ((searched += its[0].Result.Value.Length) > MaxSearchedBytes)
                {
                    searched = 0;
                    await Task.Yield();
                }

                DataRequests.ReplyToRead(client, waiting.Command, its[0]);
            }
            else if (waiting.Form is Form.Value or Form.Values && LongReplies.AreLong(its))
            {
                await LongReplies.SendAsync(client, KeysOf(its), its, isArray: waiting.Form == Form.Values);
            }
            else
            {
                Write(client.Reply, waiting.Form, its);
            }

            client.EndReply();
            await client.FlushAsync(FlushBytes);
        }
    }

    private void CountLookups(ReadOnlySpan<Answer> answers)
    {
        foreach (ref readonly var answer in answers)
        {
            var code = answer.Result.Code;
            client.Meter.CountLookups(code is ResultCode.Ok or ResultCode.NotFound ? 1 : 0, code == ResultCode.Ok ? 1 : 0);
        }
    }

    private IEnumerable<ReadOnlyMemory<byte>> KeysOf(ArraySegment<Answer> answers) =>
        _commands.Skip(answers.Offset).Select(static command => command.Key);

    /// <summary>Why a record was not increased, as far as its present value tells.</summary>
    private async ValueTask<string> GuessIncrementErrorAsync(Command increment)
    {
        var value = (await client.Served.Gateway.GetAsync(increment.Key, client.Options)).Result.Value;
        return RecordTypes.Of(value.Span) != RecordType.String ? DataErrors.WrongType
            : RespInteger.TryParse(value.Span, out var number) && (Int128)number + increment.Delta != unchecked(number + increment.Delta)
                ? DataErrors.Overflow
            : DataErrors.NotInteger;
    }

    private bool HasUsualSizes(RedisCommand entry, RespCommand command)
    {
        var options = client.Server.Options;
        if (command.Count > 2 * MaxKeys)
        {
            return false;
        }

        for (var i = 1; i < command.Count; i++)
        {
            var length = command[i].Length;
            var problem = entry.IsKey(i, command.Count)
                ? RecordRules.KeyRefusal(length, CommandKind.Put, options.MaxKeyBytes, out _)
                : RecordRules.ValueRefusal(length, options.MaxValueBytes);
            if (problem is not null)
            {
                return false;
            }
        }

        return true;
    }

    private Form? TryRead(PlainCommand kind, RespCommand command)
    {
        switch (kind)
        {
            case PlainCommand.Get:
                _commands.Add(Command.Get(command[1]));
                return Form.Value;
            case PlainCommand.GetMany:
                AddAll(command, static key => Command.Get(key));
                return Form.Values;
            case PlainCommand.Exists:
                AddAll(command, static key => Command.Get(key));
                return Form.Found;
            case PlainCommand.Delete:
                AddAll(command, static key => Command.Delete(key));
                return Form.Deleted;
            case PlainCommand.Set:
                return TryReadSet(command);
            case PlainCommand.SetMany when command.Count % 2 == 1:
                for (var i = 1; i < command.Count; i += 2)
                {
                    if (IsMarked(command[i + 1]))
                    {
                        return null;
                    }

                    _commands.Add(Command.Put(command[i], command[i + 1]));
                }

                return Form.Ok;
            case PlainCommand.SetIfAbsent when !IsMarked(command[2]):
                _commands.Add(Command.PutIfAbsent(command[1], command[2]));
                return Form.Bit;
            case PlainCommand.SetForSeconds or PlainCommand.SetForMs
                when !IsMarked(command[3]) && TryTtl(command[2], kind == PlainCommand.SetForSeconds ? MsPerSecond : 1, out var ttlMs):
                _commands.Add(Command.Put(command[1], command[3], ttlMs));
                return Form.Ok;
            case PlainCommand.Add1 or PlainCommand.Subtract1:
                _commands.Add(Command.Increment(command[1], kind == PlainCommand.Add1 ? 1 : -1));
                return Form.Number;
            case PlainCommand.Add or PlainCommand.Subtract
                when RespInteger.TryParse(command[2].Span, out var delta) && (kind == PlainCommand.Add || delta != long.MinValue):
                _commands.Add(Command.Increment(command[1], kind == PlainCommand.Add ? delta : -delta));
                return Form.Number;
            default:
                return null;
        }
    }

    private Form? TryReadSet(RespCommand command)
    {
        var (ttlMs, isNew) = (0L, false);
        for (var i = 3; i < command.Count; i++)
        {
            var option = command[i].Span;
            if (System.Text.Ascii.EqualsIgnoreCase(option, "nx"u8) && !isNew)
            {
                isNew = true;
            }
            else if (ttlMs > 0 || i + 1 == command.Count
                || !((System.Text.Ascii.EqualsIgnoreCase(option, "ex"u8) && TryTtl(command[i + 1], MsPerSecond, out ttlMs))
                    || (System.Text.Ascii.EqualsIgnoreCase(option, "px"u8) && TryTtl(command[i + 1], 1, out ttlMs))))
            {
                return null;
            }
            else
            {
                i++;
            }
        }

        if (IsMarked(command[2]))
        {
            return null;
        }

        _commands.Add(isNew ? Command.PutIfAbsent(command[1], command[2], ttlMs) : Command.Put(command[1], command[2], ttlMs));
        return isNew ? Form.OkOrNull : Form.Ok;
    }

    private void AddAll(RespCommand command, Func<ReadOnlyMemory<byte>, Command> make)
    {
        for (var i = 1; i < command.Count; i++)
        {
            _commands.Add(make(command[i]));
        }
    }

    private static bool IsMarked(ReadOnlyMemory<byte> value) => RecordTypes.Of(value.Span) != RecordType.String;

    private static bool TryTtl(ReadOnlyMemory<byte> text, long unitMs, out long ttlMs)
    {
        var isValid = RespInteger.TryParse(text.Span, out var count) && count > 0 && count <= RecordRules.MaxTtlSeconds * 1000 / unitMs;
        ttlMs = isValid ? count * unitMs : 0;
        return isValid;
    }

    private static void Write(RespWriter to, Form form, ArraySegment<Answer> answers)
    {
        var first = answers[0];
        var code = first.Result.Code;
        switch (form)
        {
            case Form.Value when code == ResultCode.Ok:
                WriteValue(to, first.Result.Value, DataErrors.WrongType);
                break;
            case Form.Value when code == ResultCode.NotFound:
                to.WriteNull();
                break;
            case Form.OkOrNull when code == ResultCode.VersionMismatch:
                to.WriteNull();
                break;
            case Form.OkOrNull when code == ResultCode.Ok:
                to.WriteSimpleString("OK"u8);
                break;
            case Form.Bit when code is ResultCode.Ok or ResultCode.VersionMismatch:
                to.WriteInteger(code == ResultCode.Ok ? 1 : 0);
                break;
            case Form.Number when code == ResultCode.Ok && RespInteger.TryParse(first.Result.Value.Span, out var sum):
                to.WriteInteger(sum);
                break;
            case Form.Encoded when code == ResultCode.Ok:
                to.WriteEncoded(RedisBatch.RepliesOf(first.Result)[0].Span);
                break;
            case Form.Encoded:
                to.WriteError(RedisErrors.OfRedisBatch(in first));
                break;
            case Form.Values or Form.Ok or Form.Found or Form.Deleted:
                WriteAll(to, form, answers);
                break;
            default:
                to.WriteError(RedisErrors.Of(in first));
                break;
        }
    }

    private static void WriteAll(RespWriter to, Form form, ArraySegment<Answer> answers)
    {
        var (done, hasChanged, uncounted) = (0, false, (ShardMode?)null);
        Answer? failed = null;
        foreach (var answer in answers)
        {
            var code = answer.Result.Code;
            done += code == ResultCode.Ok ? 1 : 0;
            hasChanged |= RedisErrors.MayHaveHappened(code);
            uncounted ??= answer.Mode is ShardMode.Quorum or ShardMode.Async ? answer.Mode : null;
            failed ??= code is ResultCode.Ok or ResultCode.NotFound ? null : answer;
        }

        if (failed is { } refused)
        {
            // An error that says "nothing was written" would make clients repeat what was done.
            var isPartly = form is Form.Ok or Form.Deleted && hasChanged && answers.Count > 1;
            to.WriteError(isPartly ? Partly + RedisErrors.Of(in refused) : RedisErrors.Of(in refused));
            return;
        }

        if (form == Form.Ok)
        {
            to.WriteSimpleString("OK"u8);
            return;
        }

        if (form == Form.Deleted && uncounted is { } mode)
        {
            to.WriteError($"ERR mode {ShardModes.NameOf(mode)} cannot count deleted keys. The keys are deleted, if they existed");
            return;
        }

        if (form is Form.Found or Form.Deleted)
        {
            to.WriteInteger(done);
            return;
        }

        to.WriteArrayHeader(answers.Count);
        foreach (var answer in answers)
        {
            if (answer.Result.Code == ResultCode.Ok)
            {
                WriteValue(to, answer.Result.Value, wrongType: null);
            }
            else
            {
                to.WriteNull();
            }
        }
    }

    private static void WriteValue(RespWriter to, ReadOnlyMemory<byte> value, string? wrongType)
    {
        if (RecordTypes.Of(value.Span) == RecordType.String)
        {
            to.WriteBulkString(value.Span);
        }
        else if (wrongType is not null)
        {
            to.WriteError(wrongType);
        }
        else
        {
            to.WriteNull();
        }
    }

    /// <summary>A command that waits for its reply.</summary>
    /// <param name="Entry">Which command it is.</param>
    /// <param name="Command">What the client sent.</param>
    /// <param name="Form">What the reply looks like.</param>
    /// <param name="Count">How many requests it became.</param>
    private readonly record struct Waiting(RedisCommand Entry, RespCommand Command, Form Form, int Count);
}
