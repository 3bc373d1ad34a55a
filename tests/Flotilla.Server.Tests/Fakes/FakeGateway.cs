using System.Collections.Concurrent;
using System.Text;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Record = Flotilla.Data.Record;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Tests.Fakes;

/// <summary>A gateway in memory that answers like a shard and records the requests. Tests can replace its answers.</summary>
internal sealed class FakeGateway : IGateway
{
    private readonly Lock _gate = new();
    private readonly Notifier _requested = new();
    private readonly SortedDictionary<string, Record> _records = new(StringComparer.Ordinal);
    private readonly Dictionary<string, (Command Command, CommandResult Result)> _kept = new(StringComparer.Ordinal);
    private ulong _index;

    /// <summary>Replaces the answer to a write, unless it returns null.</summary>
    public Func<Command, CallOptions, ValueTask<Answer>?>? OnExecute { get; set; }

    /// <summary>Replaces the answer to a read, unless it returns null.</summary>
    public Func<CallOptions, ValueTask<Answer>?>? OnGet { get; set; }

    /// <summary>Replaces the answer to a scan, unless it returns null.</summary>
    public Func<ScanRequest, ScanAnswer?>? OnScan { get; set; }

    /// <summary>Whether the gateway answers like a plain store, because the test has set no handler.</summary>
    public bool IsStore => OnExecute is null && OnGet is null && OnScan is null;

    /// <summary>All writes so far.</summary>
    public ConcurrentQueue<(Command Command, CallOptions Options)> Writes { get; } = new();

    /// <summary>All reads so far, including scans.</summary>
    public ConcurrentQueue<CallOptions> Reads { get; } = new();

    /// <summary>The options of the last request.</summary>
    public CallOptions LastOptions { get; private set; }

    /// <summary>The last write.</summary>
    public Command LastCommand { get; private set; }

    /// <summary>The last scan.</summary>
    public ScanRequest LastScan { get; private set; }

    /// <summary>The mode of the shard.</summary>
    public ShardMode Mode { get; set; }

    public ClusterStatus Status { get; set; } = Statuses.Node();

    /// <summary>Gives this answer to every write and read from now on.</summary>
    public void AnswerAll(Func<Task<Answer>> answer)
    {
        OnExecute = (_, _) => new ValueTask<Answer>(answer());
        OnGet = _ => new ValueTask<Answer>(answer());
    }

    /// <summary>Waits until so many writes have arrived. Not for virtual time.</summary>
    public Task WritesAsync(int count) => _requested.UntilAsync(() => Writes.Count == count, $"{count} writes have reached the gateway");

    /// <summary>Waits until so many reads have arrived. Not for virtual time.</summary>
    public Task ReadsAsync(int count) => _requested.UntilAsync(() => Reads.Count == count, $"{count} reads have reached the gateway");

    public static Answer Answered(ResultCode code, string? detail = null) =>
        new(CommandResult.Of(code), new ShardId(2), new NodeId("n2"), "127.0.0.1:8002", detail);

    public ValueTask<Answer> ExecuteAsync(Command command, CallOptions options)
    {
        if (command.Kind == CommandKind.Get)
        {
            return GetAsync(command.Key, options);
        }

        Writes.Enqueue((command, options));
        LastCommand = command;
        LastOptions = options;
        _requested.Notify();
        return OnExecute?.Invoke(command, options) ?? new(Answered(ApplyOnce(command)));
    }

    public async Task<Answer[]> ExecuteManyAsync(IReadOnlyList<Command> commands, CallOptions options)
    {
        var answers = new Answer[commands.Count];
        for (var i = 0; i < answers.Length; i++)
        {
            answers[i] = await ExecuteAsync(commands[i], options);
        }

        return answers;
    }

    public ValueTask<Answer> GetAsync(ReadOnlyMemory<byte> key, CallOptions options)
    {
        Reads.Enqueue(options);
        _requested.Notify();
        LastOptions = options;
        if (OnGet?.Invoke(options) is { } answer)
        {
            return answer;
        }

        lock (_gate)
        {
            return new(Answered(_records.TryGetValue(Text(key), out var record)
                ? new CommandResult(ResultCode.Ok, record.Version, record.Value)
                : CommandResult.Of(ResultCode.NotFound)) with
            { IsStale = options.Stale });
        }
    }

    public ValueTask<ScanAnswer> ScanAsync(ScanRequest request, CallOptions options)
    {
        Reads.Enqueue(options);
        _requested.Notify();
        LastOptions = options;
        LastScan = request;
        if (OnScan?.Invoke(request) is { } answer)
        {
            return new(answer);
        }

        lock (_gate)
        {
            var from = Text(request.From);
            var prefix = Text(request.Prefix);
            var found = _records.Where(r => string.CompareOrdinal(r.Key, from) >= 0 && r.Key.StartsWith(prefix, StringComparison.Ordinal))
                .Select(r => r.Value)
                .Take(request.Limit + 1)
                .ToList();
            ReadOnlyMemory<byte>? next = found.Count > request.Limit ? found[request.Limit].Key : default(ReadOnlyMemory<byte>?);
            return new(new ScanAnswer(ResultCode.Ok, found.Take(request.Limit).ToList(), next, default, default, null, null)
            {
                Modes = [Mode],
                IsStale = options.Stale,
            });
        }
    }

    public ValueTask<ScanAnswer> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CallOptions options)
    {
        LastOptions = options;
        LastScan = new ScanRequest(default, default, keys.Count, 1) { Keys = keys };
        if (OnScan?.Invoke(LastScan) is { } answer)
        {
            return new(answer);
        }

        lock (_gate)
        {
            return new(
                new ScanAnswer(
                    ResultCode.Ok,
                    [.. keys.Select(Text).Where(_records.ContainsKey).Select(key => _records[key])],
                    null, default, default, null, null)
                {
                    Modes = [Mode],
                    IsStale = options.Stale,
                });
        }
    }

    private Answer Answered(CommandResult result) => new(result, new ShardId(1), new NodeId("n1"), "127.0.0.1:8001", null) { Mode = Mode };

    // Latin-1 keeps the order of bytes.
    private static string Text(ReadOnlyMemory<byte> bytes) => Encoding.Latin1.GetString(bytes.Span);

    private CommandResult ApplyOnce(in Command command)
    {
        if (command.WriteIdentity is not WriteIdentity.ByKey once)
        {
            return Apply(command);
        }

        lock (_gate)
        {
            var name = Text(once.Key);
            if (!_kept.TryGetValue(name, out var kept))
            {
                kept = (command, Apply(command));
                _kept.Add(name, kept);
            }

            return kept.Command.Delta == command.Delta ? kept.Result : CommandResult.Of(ResultCode.KeyReused);
        }
    }

    private CommandResult Apply(in Command command)
    {
        lock (_gate)
        {
            var key = Text(command.Key);
            var there = _records.TryGetValue(key, out var record);
            switch (command.Kind)
            {
                case CommandKind.CompareAndSwap or CommandKind.CompareAndDelete when !there || record.Version != command.Expected:
                case CommandKind.PutIfAbsent when there:
                    return new CommandResult(ResultCode.VersionMismatch, there ? record.Version : default, default);
                case CommandKind.Delete or CommandKind.CompareAndDelete:
                    return CommandResult.Of(_records.Remove(key) ? ResultCode.Ok : ResultCode.NotFound);
                case CommandKind.Increment:
                    var number = 0L;
                    if (there && !long.TryParse(record.Value.Span, out number))
                    {
                        return CommandResult.Of(ResultCode.BadRequest);
                    }

                    var sum = Encoding.ASCII.GetBytes((number + command.Delta).ToString());
                    return new CommandResult(ResultCode.Ok, Write(key, command.Key, sum), sum);
                case CommandKind.RedisBatch:
                    return new CommandResult(ResultCode.Ok, new Version(1, 0, ++_index, 0), "\u0004:1\r\n"u8.ToArray());
                case CommandKind.RedisRead: // The end of a scan.
                    return new CommandResult(ResultCode.Ok, default, "\u000f*2\r\n$1\r\n0\r\n*0\r\n\0"u8.ToArray());
                default:
                    return new CommandResult(ResultCode.Ok, Write(key, command.Key, command.Value), default);
            }
        }
    }

    private Version Write(string text, ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value)
    {
        var version = new Version(1, 0, ++_index, 0);
        _records[text] = new Record(key, value, version, 0);
        return version;
    }
}
