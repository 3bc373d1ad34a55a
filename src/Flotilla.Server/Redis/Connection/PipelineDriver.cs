using Flotilla.Scripts;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Pipeline;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Connection;

/// <summary>
/// Connects a client's socket to its <see cref="CommandPipeline"/>: decides how many commands are gathered, runs the pipeline's rounds, and
/// writes the replies after each round. Consecutive <c>PUBLISH</c> commands are gathered too. Not thread-safe.
/// </summary>
internal sealed class PipelineDriver
{
    /// <summary>After this many commands, a client is not read from again until its next turn on the event loop.</summary>
    private const int MaxCommandsPerTurn = 4 * RedisBatch.MaxCommands;

    private readonly RedisClient _client;
    private readonly ClientStream _stream;
    private readonly CommandPipeline _pipeline;
    private readonly PipelineReplies _replies;
    private readonly Publishing _messages; // Queued PUBLISH commands, which arrived before all commands in the pipeline.
    private bool _hasUnresponsiveShard; // A queued command is for a shard that does not respond.

    public PipelineDriver(RedisClient client)
    {
        _client = client;
        _stream = client.Stream;
        _pipeline = new CommandPipeline(client.State, client.Memory, client.Meter.Lookups);
        _replies = new PipelineReplies(client, _pipeline);
        _messages = new Publishing(client);
    }

    // Whether to gather more commands, so that they share one commit or broadcast. Not for a subscriber, which must first get the messages
    // that were published before its next commands arrived.
    private bool WantsMoreCommands =>
        (_pipeline.HasWrites || _messages.Any) && _client.Subscriptions.Count == 0 && !_client.Server.IsStopping;

    /// <summary>
    /// Whether this command is the first in the pipeline for a shard that does not respond. The caller should then finish the queued
    /// commands first, so that they are not held up. This call remembers the shard's state, so later commands return false, and wait
    /// together with this command.
    /// </summary>
    public bool WouldBeHeldUpBy(RedisCommand entry, RespCommand command)
    {
        if (_hasUnresponsiveShard || entry.Data is null || _client.State.Database is not null || _client.Served.Probes is not { } probes)
        {
            return false;
        }

        var keys = entry.KeysIn(command);
        for (var i = 0; !_hasUnresponsiveShard && i < keys.Count; i++)
        {
            _hasUnresponsiveShard = probes.MayWait(command[keys[i]].Span);
        }

        return _hasUnresponsiveShard;
    }

    /// <summary>Queues a command. False if it is neither a data command nor a <c>PUBLISH</c> that can be queued.</summary>
    public bool TryAdd(RedisCommand entry, RespCommand command, Script? script)
    {
        if (entry.Data is null)
        {
            return _pipeline.Count == 0 && _messages.TryAdd(entry, command);
        }

        _pipeline.Add(entry, command, script);
        return true;
    }

    /// <summary>
    /// False if the pipeline must be finished before another command is queued. A long pipeline takes one of the <see cref="BulkPlaces"/>.
    /// </summary>
    public bool TryMakeRoom() => _pipeline.Count switch
    {
        0 => _messages.HasCapacity,
        < CommandPipeline.UsualCommands => true,
        < RedisBatch.MaxCommands => _pipeline.HasWrites && _stream.TryTakePlace(),
        _ => false,
    };

    /// <summary>Receives more commands, if they have arrived and can share the commit of the queued commands.</summary>
    /// <param name="commandsSoFar">How many commands the client has read in this turn.</param>
    public bool TryReceiveMore(int commandsSoFar) => WantsMoreCommands && commandsSoFar < MaxCommandsPerTurn && _stream.TryReceiveMore();

    /// <summary>
    /// If all commands are reads, runs them on the replicas of this node. <see cref="FinishAsync"/> does that too, but if the caller awaits
    /// this method first, <c>FinishAsync</c> can complete synchronously and allocates no task.
    /// </summary>
    public ValueTask<bool> ReadLocallyAsync() =>
        _messages.Any || _client.Replies.HasUnsent ? default : _client.Tracking.SendFlushesDuringAsync(_pipeline.ReadLocallyAsync());

    /// <summary>Executes the queued commands, and writes their replies.</summary>
    /// <param name="nextMayWait">True if the next command is for a shard that does not respond.</param>
    /// <param name="readsOn">True if no further command has been received, so that more may be received while the writes commit.</param>
    public async ValueTask FinishAsync(bool nextMayWait = false, bool readsOn = false)
    {
        _hasUnresponsiveShard = nextMayWait;
        if (_messages.Any)
        {
            await _messages.FinishAsync();
        }

        if (_pipeline.Count == 0)
        {
            return;
        }

        await _client.FlushAsync(); // Finished replies must not wait for a shard.
        _ = await ReadLocallyAsync();
        var timeoutMs = _pipeline.TakeLocalReads();
        await _replies.WriteAnsweredAsync();
        while (!_replies.AreAllWritten)
        {
            await _client.FlushAsync();
            var round = _pipeline.RunNextAsync(timeoutMs);
            if (_client.Tracking.IsActive)
            {
                await _client.Tracking.Sender.SendFlushesDuringAsync(round.AsTask());
            }
            else
            {
                var receivesMeanwhile = readsOn && _stream.SendsInBulk && WantsMoreCommands;
                await (receivesMeanwhile ? ReceiveDuringAsync(round.AsTask()) : round);
            }

            await _replies.WriteAnsweredAsync();
            timeoutMs = 0; // Later rounds have the default timeout.
        }

        _client.Meter.End();
        _pipeline.Clear();
        _replies.Reset();
    }

    // The socket's own buffer may be too small for the commands of a whole commit. A round never uses the stream itself.
    private async ValueTask ReceiveDuringAsync(Task round)
    {
        await _stream.ReceiveDuringAsync(round);
        await round;
    }
}
