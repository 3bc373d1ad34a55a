using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// The commands of a <see cref="Round"/> whose keys are in several slots. Each write is a transaction, and all reads see the same point in
/// time. Reads that hit a limit, and commands for shards without transactions, fall back to <see cref="DispatchKind.Plain"/>.
/// </summary>
internal sealed class SpanningCommands(ClientState client, PipelineMemory memory, KeyLookups lookups)
{
    private static readonly byte[] SetMany = "MSET"u8.ToArray();
    private static readonly byte[] Zero = ":0\r\n"u8.ToArray();
    private static readonly byte[] One = ":1\r\n"u8.ToArray();

    private readonly List<(int Index, Command Request)> _writes = [];
    private readonly List<int> _reads = [];
    private readonly List<ReadOnlyMemory<byte>> _keys = []; // The keys of the reads.
    private int _writtenKeys;
    private Answer[] _answers = [];
    private ScanAnswer? _page;

    public bool HasReads => _reads.Count > 0;

    /// <summary>
    /// Whether a command can run across slots. Mode and format level are left to the shards to check, because this node's information may
    /// be stale.
    /// </summary>
    public static bool Fits(ClientState client, in QueuedCommand command) =>
        command.Data.MaySpanSlots && command.Keys <= ScanRequest.MaxKeys && client.SpansSlots && client.HasUsualSizes(in command);

    /// <summary>Adds a command. False if the round already has too many keys.</summary>
    public bool TryAdd(int index, in QueuedCommand command)
    {
        if (_keys.Count + _writtenKeys + command.Keys > ScanRequest.MaxKeys)
        {
            return false;
        }

        var (arguments, isIfAbsent) = (command.Arguments(), command.Data.Name == "msetnx");
        if (!command.Data.IsWrite)
        {
            _reads.Add(index);
            _keys.AddRange(command.Data.KeysOf(arguments));
            return true;
        }

        var absent = isIfAbsent ? command.Data.KeysOf(arguments).Select(static key => (key, Version.None)).ToArray() : [];
        arguments[0] = isIfAbsent ? SetMany : arguments[0];
        _writes.Add((index, RedisBatch.Of([arguments], absent, client.HeadOf(BatchForm.Transaction))));
        _writtenKeys += command.Keys;
        return true;
    }

    /// <summary>
    /// Sends all requests at once. After its first await this method does not use the client, so the sub-batches may run meanwhile.
    /// </summary>
    public async Task RunAsync(CallOptions options)
    {
        var gateway = client.Served.Gateway;
        var writes = Task.WhenAll(_writes.Select(write => gateway.ExecuteAsync(write.Request, options).AsTask()));
        _page = HasReads ? await gateway.GetManyAsync(_keys, options) : null;
        _answers = await writes;
    }

    /// <summary>Gives the commands their replies or errors, or a different dispatch kind.</summary>
    public void End(Span<QueuedCommand> commands)
    {
        for (var i = 0; i < _writes.Count; i++)
        {
            TakeWrite(ref commands[_writes[i].Index], in _answers[i]);
        }

        if (_page is null)
        {
            return;
        }

        var records = new FetchedRecords(_page.Records, nowMs: 0);
        var (isRefused, bytes) = (AllowsSplit(_page.Code, isWrite: false) || (_page.Code != ResultCode.Ok && _reads.Count > 1), 0);
        foreach (var index in _reads)
        {
            ref var command = ref commands[index];
            var reply = _page.Code == ResultCode.Ok && !isRefused ? records.Read(command.Arguments()) : default;

            // A key may be named many times, so replies can be large. Once a read falls back, later reads must not overtake it.
            isRefused |= _page.Code == ResultCode.Ok && (reply.IsEmpty || (bytes += reply.Length) > RedisBatch.MaxReplyBytes / 2);
            if (isRefused)
            {
                command.Dispatch = DispatchKind.Plain;
            }
            else if (_page.Code != ResultCode.Ok)
            {
                command.Fail(_page.Code, RedisErrors.Of(_page));
            }
            else
            {
                command.Answer(reply);
                lookups.Count(in command, records.Found);
                _ = memory.TryHold(ref command); // The round has already reserved this memory.
            }
        }
    }

    /// <summary>
    /// Whether a refused command may be retried key by key. On shards that support transactions, a write within the documented size limits
    /// is either atomic or refused.
    /// </summary>
    public static bool AllowsSplit(ResultCode refusal, bool isWrite) =>
        refusal is ResultCode.NeedsUpgrade or ResultCode.UnsupportedInMode
        || (!isWrite && refusal is ResultCode.TooLarge or ResultCode.BadRequest);

    private void TakeWrite(ref QueuedCommand command, in Answer answer)
    {
        var code = answer.Result.Code;
        if (code is ResultCode.Ok or ResultCode.VersionMismatch)
        {
            command.Answer(code != ResultCode.Ok ? Zero : command.Data.Name == "msetnx" ? One : RedisBatch.RepliesOf(answer.Result)[0]);
        }
        else if (command.Data.Joining != Joining.None && AllowsSplit(code, isWrite: true))
        {
            command.Dispatch = DispatchKind.Plain;
        }
        else
        {
            command.Fail(code, RedisErrors.OfRedisBatch(client, in answer));
        }
    }
}
