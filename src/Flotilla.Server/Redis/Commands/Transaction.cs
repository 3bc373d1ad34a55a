using System.Collections;
using System.Globalization;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Pipeline;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Flotilla.Wire.Resp;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// The Redis transaction of one connection: the commands that are queued between <c>MULTI</c> and <c>EXEC</c>, and the versions of the
/// records that the client watches with <c>WATCH</c> (optimistic locking).
/// <para>Data commands are those that access records, and so run on the replicas. <c>EXEC</c> sends them as one log entry, or as one
/// distributed transaction if several shards are involved. They run in order with nothing between them, and none runs if a watched record
/// has changed. The other commands, such as <c>PING</c>, are called local: this node answers them afterwards.</para>
/// </summary>
/// <remarks>
/// <para>A single Redis server never fails to watch or read a key, so client libraries do not check those replies. In a cluster these
/// commands can fail, and the client may then queue writes that are based on a failed read. So such an error makes <c>EXEC</c> fail.</para>
/// <para><c>EXEC</c> ends the watch. After a <c>WATCH</c> it must therefore not return an error that makes a library resend the transaction
/// by itself, because the second attempt would run without the watch.</para>
/// </remarks>
internal sealed class Transaction
{
    /// <summary>The maximum number of queued commands that this node answers itself, because nothing else bounds their replies.</summary>
    private const int MaxLocalCommands = 1000;

    /// <summary>The approximate memory overhead of a queued command, in addition to its bytes.</summary>
    private const int CommandOverheadBytes = 128;

    private static readonly string TooLarge =
        $"ERR a transaction has at most {LargeBatch.MaxCommands} commands, {MaxLocalCommands} of them without keys, "
        + $"and {LargeBatch.MaxBytes} bytes";

    private static readonly string TooLargeForSlots = "ERR a transaction over several slots has at most "
        + $"{RedisBatch.MaxTransactionCommands} commands, {RedisBatch.MaxArguments} arguments and {RedisBatch.MaxBytes} bytes"
        + RedisErrors.CrossSlotRemedy;

    private readonly List<TransactionCommand> _commands = [];
    private readonly List<(ReadOnlyMemory<byte> Key, Version Version)> _watched = [];
    private bool _isAborted; // A command was refused, so EXEC answers an error.
    private bool _isWatchBroken; // It is not known whether a watched record has changed, so EXEC answers as if one had.
    private BitArray? _movedSlots; // The slots for which the client has got MOVED. The watch is broken only if EXEC uses one of them.
    private string? _limitError; // The error of a command that was refused because the transaction is too large.
    private int _localCommands; // The queued commands that this node answers itself.
    private int _bytes;
    private int _watchedBytes;

    /// <summary>The handlers of <c>MULTI</c>, <c>EXEC</c>, <c>DISCARD</c>, <c>WATCH</c> and <c>UNWATCH</c>.</summary>
    public static RedisCommand[] All { get; } =
    [
        new("multi", 1, ["noscript", "loading", "stale", "fast"], Begin) { IsControl = true },
        new("exec", 1, ["noscript", "loading", "stale"], ExecuteAsync) { IsControl = true },
        new("discard", 1, ["noscript", "loading", "stale", "fast"], Discard) { IsControl = true },
        new("watch", -2, ["noscript", "loading", "stale", "fast"], WatchAsync)
        {
            IsControl = true, FirstKey = 1, LastKey = -1, KeyStep = 1,
        },
        new("unwatch", 1, ["noscript", "loading", "stale", "fast"], Unwatch),
    ];

    /// <summary>True after <c>MULTI</c>, while commands are queued for <c>EXEC</c>.</summary>
    public bool IsOpen { get; private set; }

    /// <summary>True while <c>EXEC</c> runs the commands that this node answers itself. They must not block then.</summary>
    public bool IsRunning { get; private set; }

    /// <summary>The queued commands.</summary>
    public IReadOnlyList<TransactionCommand> Commands => _commands;

    /// <summary>The number of queued commands.</summary>
    public int Count => _commands.Count;

    /// <summary>The memory of the queued commands and the watched keys.</summary>
    public int Bytes => (_commands.Count == 0 ? 0 : _bytes + (_commands.Count * CommandOverheadBytes)) + _watchedBytes;

    /// <summary>The number of queued commands that can return a record's value.</summary>
    public int Values => _commands.Count(static queued => queued.Data is { } data && LongReplies.ReturnsValue(data, queued.Command));

    /// <summary>Whether any queued command may write.</summary>
    public bool Writes => _commands.Exists(static queued => queued.Data is { IsWrite: true });

    /// <summary>Queues a command. Returns the error if that is not possible.</summary>
    public string? Add(RedisClient client, RedisCommand entry, RespCommand command)
    {
        // `data` is null for a local command. A command that lists keys, such as KEYS, can be a data command only if the client uses a
        // database that lies in one slot.
        var data = entry.Data ?? (client.State.Database is null ? null : DataCommand.Find(command[0].Span));
        var listsAllShards = entry.IsListing && data is null;
        var selectsOtherDatabase = entry.Name == "select"
            && DatabaseChoice.Parse(client.State, command[1].Span, out _) is { } choice && !client.State.HasSelected(choice);
        _bytes = Math.Min(_bytes + command.Bytes, LargeBatch.MaxBytes + 1); // Capped, so that the sum can't overflow.
        _localCommands += data is null ? 1 : 0;
        if (listsAllShards || selectsOtherDatabase)
        {
            _commands.Clear();
            return Refuse(command, "ERR Command not allowed inside a transaction");
        }

        if (_commands.Count == LargeBatch.MaxCommands || _localCommands > MaxLocalCommands || _bytes > LargeBatch.MaxBytes)
        {
            _commands.Clear();
            _limitError = TooLarge;
            return Refuse(command, TooLarge);
        }

        if (entry.Publishes && Publishing.SizeRefusal(client, command) is { } tooLong)
        {
            return Refuse(command, tooLong);
        }

        if (!_isAborted)
        {
            _commands.Add(new TransactionCommand(entry, data, command));
        }

        return null;
    }

    /// <summary>
    /// Records that a command was refused, so that <c>EXEC</c> will refuse the whole transaction. If the refused command is <c>EXEC</c>
    /// itself, the transaction ends now. Returns the error for the client.
    /// </summary>
    public string Refuse(RespCommand command, string refusal)
    {
        _isAborted |= IsOpen;
        if (!RespArguments.Is(command[0], "exec"))
        {
            return refusal;
        }

        End();
        return Aborted(refusal);
    }

    /// <summary>
    /// Records that a command has failed. If that command was <c>WATCH</c>, or may have been a read of a watched key, the next <c>EXEC</c>
    /// must not run. <c>word</c> is the code at the start of the error, such as <c>MOVED</c>. A redirect reads <c>MOVED slot host:port</c>,
    /// and affects only transactions that use that slot.
    /// </summary>
    public void NoteError(CommandEntry? entry, string word, string error)
    {
        var isTransient = RedisErrors.IsTransient(word);
        var isFailedWatch = !IsOpen && entry?.Name is "watch";
        var mayBeFailedRead = _watched.Count > 0 && (isTransient || word is "NOPERM" or "NOAUTH");
        var breaksWatch = isFailedWatch || mayBeFailedRead;
        var isRedirect = word is "MOVED" && entry?.Data is not { IsScript: true }; // A script can make up any error.
        if (breaksWatch && !IsOpen && isRedirect)
        {
            _movedSlots ??= new BitArray(Slot.Count);
            var movedSlot = int.Parse(error.Split(' ')[1], CultureInfo.InvariantCulture);
            _movedSlots[movedSlot] = true;
        }
        else if (breaksWatch)
        {
            // Programs retry if a watched record has changed. With a permanent error they would retry forever, so EXEC fails instead.
            _isWatchBroken |= isTransient;
            _isAborted |= !isTransient;
        }
    }

    /// <summary>Frees the memory of the commands and watched keys. <c>EXEC</c> will fail.</summary>
    public void Drop()
    {
        var wasOpen = IsOpen;
        End();
        IsOpen = wasOpen;
        _isAborted = true;
    }

    /// <summary>Closes the transaction, and forgets its commands and its watched keys.</summary>
    public void End()
    {
        IsOpen = false;
        _isAborted = false;
        _isWatchBroken = false;
        _movedSlots = null;
        _localCommands = 0;
        _bytes = 0;
        _watchedBytes = 0;
        _limitError = null;
        _commands.Clear();
        _watched.Clear();
    }

    private static ValueTask Begin(RedisClient client, RespCommand command)
    {
        if (client.Transaction.IsOpen)
        {
            client.Reply.WriteError("ERR MULTI calls can not be nested");
        }
        else
        {
            client.Transaction.IsOpen = true;
            client.Reply.WriteSimpleString("OK"u8);
        }

        return default;
    }

    private static ValueTask Discard(RedisClient client, RespCommand command)
    {
        if (client.Transaction.IsOpen)
        {
            client.Transaction.End();
            client.Reply.WriteSimpleString("OK"u8);
        }
        else
        {
            client.Reply.WriteError("ERR DISCARD without MULTI");
        }

        return default;
    }

    private static ValueTask Unwatch(RedisClient client, RespCommand command)
    {
        client.Transaction.End(); // After MULTI, UNWATCH runs only as part of EXEC.
        client.Reply.WriteSimpleString("OK"u8);
        return default;
    }

    private static async ValueTask WatchAsync(RedisClient client, RespCommand command)
    {
        if (client.Transaction.IsOpen)
        {
            client.Reply.WriteError("ERR WATCH inside MULTI is not allowed");
            return;
        }

        if (client.Transaction._watched.Count + command.Count > RedisBatch.MaxCommands)
        {
            client.Reply.WriteError($"ERR at most {RedisBatch.MaxCommands} keys can be watched");
            return;
        }

        client.Transaction._isWatchBroken |= client.IsLoading; // The records that are being loaded count as changed.
        for (var i = 1; i < command.Count && !client.IsLoading; i++)
        {
            var name = command[i].ToArray();
            var (version, error) = await WatchedVersions.ReadAsync(client.State, name);
            if (error is not null)
            {
                client.Reply.WriteError(error);
                return;
            }

            var key = RedisDatabase.KeyOf(client.State.Prefix, name);
            client.Transaction._isWatchBroken |= version is null;
            client.Transaction._watchedBytes += key.Length;
            client.Transaction._watched.Add((key, version ?? Version.None));
        }

        client.Reply.WriteSimpleString("OK"u8);
    }

    private static async ValueTask ExecuteAsync(RedisClient client, RespCommand command)
    {
        var transaction = client.Transaction;
        if (!transaction.IsOpen)
        {
            client.Reply.WriteError("ERR EXEC without MULTI");
            return;
        }

        // EXEC ends the transaction whatever its outcome, so copy the state first.
        var commands = transaction._commands.ToArray();
        var watched = transaction._watched.ToArray();
        var isAborted = transaction._isAborted;
        var isWatchBroken = transaction._isWatchBroken;
        var movedSlots = transaction._movedSlots;
        client.Trace.Limit = transaction._limitError;
        transaction.End();
        if (isAborted)
        {
            // A broken watch gets a text of its own. If ioredis sees the usual text of Redis, it follows the MOVED or TRYAGAIN of the
            // queued commands, and sends them again without WATCH.
            client.Reply.WriteError(isWatchBroken ? "EXECABORT Transaction discarded because of: a command has failed since WATCH"
                : "EXECABORT Transaction discarded because of previous errors.");
            return;
        }

        if (await AdmitScriptsAsync(client, commands) is { } refusal)
        {
            client.Reply.WriteError(Aborted(refusal));
            return;
        }

        var data = DataOf(commands);
        if (data.Length > 0)
        {
            // The slow log shows the transaction as its first script, or else as its first data command.
            var main = data[Math.Max(0, Array.FindIndex(data, static queued => queued.Script is not null))];
            client.Trace.Transaction = (new QueuedCommand(main.Entry, main.Command) { Script = main.Script }, commands.Length);
        }

        var slots = SlotsOf(client.State, data, watched);
        var usesMovedSlot = movedSlots is not null && Array.Exists(slots, slot => slot is { } known && movedSlots[known.Value]);
        if (isWatchBroken || usesMovedSlot)
        {
            client.Reply.WriteNullArray();
            return;
        }

        // The transaction spans slots unless it has no slot at all, or exactly one that is not null (see SlotsOf).
        var spansSlots = slots is not ([] or [not null]);
        var watchesOtherDatabase = Array.Exists(watched, watch => !watch.Key.Span.StartsWith(client.State.Prefix.Span));
        if ((spansSlots && !client.State.SpansSlots) || watchesOtherDatabase)
        {
            client.Reply.WriteError(client.State.Database is null
                ? RedisErrors.CrossSlotFor(client.State)
                : "CROSSSLOT a watched key belongs to another database");
            return;
        }

        if (spansSlots && IsTooLargeForSeveralSlots(data))
        {
            client.Trace.Limit = TooLargeForSlots;
            client.Reply.WriteError(Aborted(TooLargeForSlots));
            return;
        }

        if (Array.Exists(data, static queued => queued.Entry.Name is "flushdb"))
        {
            client.NoteFlush("flushdb");
        }

        IReadOnlyList<ReadOnlyMemory<byte>> replies = [];
        if (slots.Length > 0)
        {
            (var answer, commands) = await SendAsync(client, commands, slots, watched);
            if (answer.Result.Code != ResultCode.Ok)
            {
                ReplyWithRefusal(client, in answer, hasWatched: watched.Length > 0);
                return;
            }

            replies = RedisBatch.RepliesOf(answer.Result);
        }

        // Reply in the order of the queue. Each data command takes the next reply of the replicas, and local commands run only now.
        client.Reply.WriteArrayHeader(commands.Length);
        var nextReply = 0;
        transaction.IsRunning = true;
        foreach (var (entry, onReplica, queued, script, error, subscriberCount) in commands)
        {
            if (error is not null)
            {
                await client.Fail(error);
            }
            else if (subscriberCount is { } count)
            {
                nextReply++; // The replicas do not know the count, so their reply is skipped.
                client.Reply.WriteInteger(count);
            }
            else if (script is not null)
            {
                ScriptCommands.Reply(client, onReplica!, queued, replies[nextReply++]);
            }
            else if (onReplica is not null)
            {
                client.Reply.WriteEncoded(replies[nextReply++].Span);
            }
            else
            {
                await entry.Run(client, queued);
            }

            client.Meter.Count(entry);
        }

        transaction.IsRunning = false;
    }

    // Sends the data commands to their shards, together with the messages of a transaction that writes. Returns the answer, and the
    // transaction's commands in the form that the answer belongs to.
    private static async ValueTask<(Answer Answer, TransactionCommand[] Commands)> SendAsync(
        RedisClient client, TransactionCommand[] commands, Slot?[] slots, (ReadOnlyMemory<byte> Key, Version Version)[] watched)
    {
        var slot = slots is [var only] ? only : null;
        if (await TransactionMessages.AttachAsync(client, commands) is { } withMessages)
        {
            var data = DataOf(withMessages);
            var answer = await new ExecBatch(client, slot, data, watched).ExecuteAsync();

            // Messages must not make a transaction too large for the log. Only the leader knows its limits, and what a script adds.
            if (!PipelineRetryPolicy.RefusalOf(answer.Result).IsDueToLimit())
            {
                // A RENAME or COPY between two shards that has written nothing has left out its messages, so this node must publish them.
                var lacksMessages = RedisBatch.RepliesOf(answer.Result).Count < data.Length;
                return (answer, lacksMessages ? commands : withMessages);
            }
        }

        return (await new ExecBatch(client, slot, DataOf(commands), watched).ExecuteAsync(), commands);
    }

    private static TransactionCommand[] DataOf(TransactionCommand[] commands) =>
        Array.FindAll(commands, static queued => queued.Data is not null);

    // Looks up the script of each script command, and stores it in `commands`. As in Redis, a script that is unknown or invalid gets its
    // own error, and the other commands run without it. But a script that hits a limit or a transient error would have run in Redis, so the
    // whole transaction is refused: that error is returned. Otherwise the result is null.
    private static async ValueTask<string?> AdmitScriptsAsync(RedisClient client, TransactionCommand[] commands)
    {
        for (var i = 0; i < commands.Length; i++)
        {
            (Script? Script, string? Error) admitted = default;
            if (commands[i].Data is { IsScript: true } form)
            {
                admitted = await ScriptCommands.AdmitAsync(client, form, commands[i].Command);
                var (script, error) = admitted;
                commands[i] = commands[i] with { Data = script is null ? null : form, Script = script, Error = error };
            }
            else if (commands[i].Entry.Name == "script|load")
            {
                // A later command in the transaction may use the script.
                admitted = await client.Server.Scripts.AddAsync(client, commands[i].Command[2], isLoaded: false);
            }

            if (admitted.Error is { } refusal && (Script.NamesLimit(refusal) || RedisErrors.IsTransient(RedisErrors.WordOf(refusal))))
            {
                return refusal;
            }
        }

        return null;
    }

    // The distinct slots of a transaction. A null stands for a command whose own keys are in several slots. Commands without keys count
    // only if no command has a key.
    private static Slot?[] SlotsOf(ClientState client, TransactionCommand[] data, (ReadOnlyMemory<byte> Key, Version Version)[] watched)
    {
        var keyed = Array.FindAll(data, static queued => queued.Data!.KeysIn(queued.Command).Count > 0);
        var ofCommands = (keyed.Length > 0 ? keyed : data).Select(queued => client.SlotOf(queued.Data!, queued.Command));
        return [.. ofCommands.Union(watched.Select(static watch => (Slot?)Slot.Of(watch.Key.Span)))];
    }

    private static bool IsTooLargeForSeveralSlots(TransactionCommand[] data) =>
        data.Length > RedisBatch.MaxTransactionCommands || data.Sum(static queued => queued.Command.Count) > RedisBatch.MaxArguments
        || data.Sum(static queued => queued.Command.Bytes) > RedisBatch.MaxBytes;

    // Turns an error into an EXECABORT error, by replacing its first word, which is the error code.
    private static string Aborted(string error) => RedisErrors.Discarded + error[(error.IndexOf(' ', StringComparison.Ordinal) + 1)..];

    // Writes the reply to an EXEC whose commands have not run, or may not have.
    private static void ReplyWithRefusal(RedisClient client, in Answer answer, bool hasWatched)
    {
        if (answer.Result.Code == ResultCode.VersionMismatch)
        {
            client.Reply.WriteNullArray();
            return;
        }

        var error = RedisErrors.OfRedisBatch(client.State, in answer, isTransaction: true);
        client.Trace.Limit = PipelineRetryPolicy.RefusalOf(answer.Result).IsDueToLimit() ? error : null;
        client.Reply.WriteError(hasWatched && RedisErrors.RepeatsPipeline(RedisErrors.WordOf(error)) ? Aborted(error) : error);
    }
}

/// <summary>A command that is queued between <c>MULTI</c> and <c>EXEC</c>.</summary>
/// <param name="Entry">The command's entry in the table of commands.</param>
/// <param name="Data">The implementation that runs on the replicas; null if this node answers the command itself.</param>
/// <param name="Command">The command as the client sent it.</param>
/// <param name="Script">The script that the command runs. It is looked up at <c>EXEC</c>.</param>
/// <param name="Error">The command's reply if its script is unknown or invalid; otherwise null.</param>
/// <param name="SubscriberCount">The reply to a <c>PUBLISH</c> that goes into the log (<see cref="TransactionMessages"/>).</param>
internal readonly record struct TransactionCommand(
    RedisCommand Entry, DataCommand? Data, RespCommand Command, Script? Script = null, string? Error = null, int? SubscriberCount = null);
