using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Pipeline;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// Sends the data commands of one <c>EXEC</c>, those that access records, to their shards as one atomic batch.
/// <para>There are up to three attempts, as <see cref="PipelineRetryPolicy"/> decides. The first reserves memory only for the expected
/// replies. If that was too little, or the leader lacks a script, the second allows the largest reply and includes the texts of the
/// scripts. The third wraps commands that list a large database in scripts.</para>
/// </summary>
/// <param name="client">The client that sent <c>EXEC</c>.</param>
/// <param name="slot">The slot of all keys; null if the keys are in several slots.</param>
/// <param name="data">The transaction's data commands. There may be none if it watches keys.</param>
/// <param name="watched">The versions that the watched records must still have.</param>
internal readonly struct ExecBatch(
    RedisClient client, Slot? slot, TransactionCommand[] data, (ReadOnlyMemory<byte> Key, Version Version)[] watched)
{
    /// <summary>The approximate size of the reply to a command that returns no value.</summary>
    private const int ShortReplyBytes = 128;

    private static readonly byte[] Exists = "EXISTS"u8.ToArray();

    /// <summary>Returns the answer to the last attempt.</summary>
    public ValueTask<Answer> ExecuteAsync() => client.Tracking.SendFlushesDuringAsync(SendAttemptsAsync());

    private async ValueTask<Answer> SendAttemptsAsync()
    {
        var head = Head();
        var commands = CommandsToSend(head);
        var writes = Array.Exists(data, static queued => queued.Data!.IsWrite);

        // The reply to a write can't be refused afterwards, so a transaction that writes reserves the memory for its replies first.
        var valueCount = data.Count(static queued => LongReplies.ReturnsValue(queued.Data!, queued.Command));
        var valueBytes = LongReplies.BytesOf(client.Server.Options, valueCount);
        var replyBytes = Math.Min(valueBytes + RequestMemory.Small + (data.Length * ShortReplyBytes), RedisBatch.MaxReplyBytes);
        var firstHead = writes ? head with { ReplyBytes = replyBytes } : head;
        var batch = RedisBatch.Of(commands, watched, firstHead);
        var hasMemory = !writes || await client.Memory.TryReserveForWriteAsync(valueBytes);
        var answer = hasMemory
            ? await client.Served.Gateway.ExecuteAsync(batch, BatchSender.OptionsFor(client.State, in batch))
            : BatchSender.NoMemory;

        if (StepAfter(in answer) == NextStep.SendWithLargestReply)
        {
            AddScriptTexts(commands);
            hasMemory = !writes || await client.Memory.TryReserveForWriteAsync(RedisBatch.MaxReplyBytes);
            answer = hasMemory
                ? await BatchSender.SendWithLargestReplyAsync(client.State, RedisBatch.Of(commands, watched, head))
                : BatchSender.NoMemory;
        }

        if (StepAfter(in answer) == NextStep.WrapInScripts)
        {
            hasMemory = await client.Memory.TryReserveForWriteAsync(RedisBatch.MaxReplyBytes);
            answer = hasMemory
                ? await BatchSender.SendWithLargestReplyAsync(client.State, WithListingsInScripts(commands, head))
                : BatchSender.NoMemory;
        }

        NoteOwnWrites(in answer);
        return answer;
    }

    // The answer to a transaction over several slots does not have the versions of its writes.
    private void NoteOwnWrites(in Answer answer)
    {
        var writes = Array.Exists(data, static queued => queued.Data!.IsWrite);
        if (client.State.OwnWrites is not { } own || slot is not { } onlySlot || !writes || answer.Result.Code != ResultCode.Ok)
        {
            return;
        }

        own.NoteVersions(onlySlot, answer.Result.Version, count: 1);
        foreach (var (queued, reply) in data.Zip(RedisBatch.RepliesOf(answer.Result)))
        {
            own.NoteDeletes(client.State.Prefix, queued.Data!, RespArguments.Of(queued.Command), reply.Span, answer.Result.Version);
        }
    }

    // The arguments of each command of the batch.
    private ReadOnlyMemory<byte>[][] CommandsToSend(BatchHead head)
    {
        if (data.Length > 0)
        {
            return Array.ConvertAll(data, static queued => queued.Entry.Publishes
                ? DataCommand.ArgumentsToPublish(Publishing.ChannelOf(queued.Command), queued.Command[2])
                : RespArguments.Of(queued.Command));
        }

        // Even without data commands, something must run to find out whether the watched records have changed. So send an EXISTS of the
        // first watched key. A command names its key without the prefix of the database.
        var watchedKey = watched[0].Key[head.Prefix.Length..];
        return [[Exists, watchedKey]];
    }

    private NextStep StepAfter(in Answer answer)
    {
        var request = new RefusedRequest(SentAs.Transaction) { CanListInScripts = slot is not null };
        return PipelineRetryPolicy.After(PipelineRetryPolicy.RefusalOf(answer.Result), in request);
    }

    private BatchHead Head()
    {
        var head = client.State.HeadOf(BatchForm.Transaction);
        if (!Array.Exists(data, static queued => queued.Script is not null))
        {
            return head;
        }

        return head with
        {
            Permissions = ScriptRequests.PermissionsOf(client.State),
            ReportsKeys = slot is not null && client.State.IsTracking,
        };
    }

    // The leader may not know a script. Its text is needed only in the first command that runs it.
    private void AddScriptTexts(ReadOnlyMemory<byte>[][] commands)
    {
        foreach (var (i, first) in data.Index().DistinctBy(static queued => queued.Item.Script))
        {
            commands[i] = ScriptRequests.WithText(commands[i], first.Data!, first.Script);
        }
    }

    // Only a script can list a large database, so each command that lists keys, such as KEYS, is wrapped in a script. The client sees no
    // difference, because a script that publishes nothing and reports no keys gives the same reply as the command that it wraps.
    private Command WithListingsInScripts(ReadOnlyMemory<byte>[][] commands, BatchHead head)
    {
        var wrapped = data.Zip(commands, static (queued, arguments) => queued.Data!.IsOfDatabase
            ? ScriptRequests.Around(queued.Data, arguments)
            : ScriptRequests.WithText(arguments, queued.Data, queued.Script));
        var headOfScripts = head with { Permissions = ScriptRequests.PermissionsOf(client.State), ReportsKeys = false };
        return RedisBatch.Of([.. wrapped], watched, headOfScripts);
    }
}
