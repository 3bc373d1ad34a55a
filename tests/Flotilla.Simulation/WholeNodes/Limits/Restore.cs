using System.Text;
using Flotilla.Backup.Format;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Rebuild;
using Flotilla.Backup.Restoring;
using Flotilla.Backup.Stores;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Machines;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Limits;

/// <summary>
/// Restores a backup while faults strike. The code of <c>flotilla restore</c> checks and reads the file, and builds the collections. The
/// requests are sent from here, since the command's client needs real sockets.
/// </summary>
internal sealed class Restore(WholeRun run)
{
    private Contracts.HostPort _endpoint = run.AnyHttp();

    public async Task RunAsync(MadeBackup made)
    {
        var time = Machine.Current;
        using var file = new LocalFile(new MemoryStream(made.File));
        using var backup = await StoredBackup.OpenAsync("backup", file, folder: null, CancellationToken.None);
        using var check = new BackupReader(backup, default, time);
        var summary = await check.ReadAsync(CancellationToken.None);
        using var trial = new RecordValidator(new RestoreTarget(), default, time, static (_, refusal) => Fail(refusal));
        using var trialReader = trial.ReaderOf(backup, check.Cover, CancellationToken.None);
        await trialReader.ReadAsync(CancellationToken.None);
        await RepeatAsync(HttpMethod.Post, $"/raft/renew-versions?above={check.ModeEpoch}&waitSeconds=1", body: null);

        var cluster = new ClusterCollections(SendRedisAsync, new RetryBudget(TimeSpan.FromMinutes(1), time, run.World.Say));
        using var collections = new CollectionRestorer(cluster, time, Fail);
        var puts = new List<Task>();
        using var reader = new BackupReader(backup, default, time)
        {
            Counting = check.Cover,
            MergesImages = !check.Extremes.HasRedisTypes,
            OnRecord = (key, value, _, expiresAtMs) =>
            {
                if (CollectionRestorer.Takes(key, value))
                {
                    collections.Add(key, value, expiresAtMs);
                }
                else
                {
                    puts.Add(RepeatAsync(HttpMethod.Put, $"/kv/{Uri.EscapeDataString(Encoding.UTF8.GetString(key))}", value.ToArray()));
                }
            },
            AfterImage = () => collections.BuildAsync(workers: 1, CancellationToken.None),
        };
        await reader.ReadAsync(CancellationToken.None);
        await Task.WhenAll(puts);
        WholeRun.Require(puts.Count + collections.Stored == summary.Records, $"Restore: not all of {summary.Records} records are stored");
        run.Count("restore");
    }

    private static void Fail(string refusal) => throw new ClaimException($"Restore: {refusal}");

    private async Task RepeatAsync(HttpMethod method, string path, byte[]? body)
    {
        while (await SendAsync(method, path, body) is { Status: not 200 })
        {
            await run.PauseAsync(0.5);
        }
    }

    private async ValueTask<GetResult> SendRedisAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> commands, string? ifVersion, CancellationToken cancel)
    {
        (string, string)[] condition = ifVersion is null ? [] : [("If-Match", $"\"{ifVersion}\"")];
        run.Count(ifVersion is null ? "restore begins a collection" : "restore continues a collection");
        var reply = await SendAsync(HttpMethod.Post, "/redis", commands.ToArray(), condition);
        var outcome = reply.Status switch
        {
            200 => CallOutcome.Ok,
            412 => CallOutcome.VersionMismatch,
            HttpReply.Lost or 504 => CallOutcome.Unknown,
            HttpReply.NotSent or 429 or 503 => CallOutcome.Unavailable,
            _ => CallOutcome.Failed,
        };
        if (outcome == CallOutcome.Ok)
        {
            return new GetResult(outcome, Encoding.UTF8.GetBytes(reply.Body), reply.Version, null);
        }

        await run.PauseAsync(0.2);
        return new GetResult(outcome, default, reply.Version, new CallError(reply["code"] ?? "unreachable", reply.Body, reply.Status));
    }

    private async Task<HttpReply> SendAsync(HttpMethod method, string path, byte[]? body, params (string, string)[] headers)
    {
        using var content = body is null ? null : new ByteArrayContent(body);
        content?.Headers.Add("Content-Type", "application/octet-stream");
        var reply = await HttpCall.SendContentAsync(_endpoint, method, path, content, headers);
        if (reply.Status != 200)
        {
            run.LastChange = $"restore: {path} gets {reply}";
            run.World.Say($"OPERATOR at {_endpoint}, {run.LastChange}");
            run.Count("restore repeats a request");
            _endpoint = run.AnyHttp();
        }

        return reply;
    }
}
