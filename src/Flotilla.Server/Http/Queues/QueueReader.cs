using System.Text;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Data;
using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Records;

namespace Flotilla.Server.Http.Queues;

/// <summary>
/// Reads job queues for operators, with the permissions of the caller. Throws <see cref="QueueException"/>.
/// <para>Jobs are ordinary records (see <see cref="QueueKeys"/>). The keys of a queue share a prefix, called its folder, and each state of
/// a job has a folder within it. So listing or counting jobs is a prefix scan. The depth of a state is its number of jobs.</para>
/// </summary>
internal sealed class QueueReader(IGateway gateway, RequestLimits limits)
{
    private const string NoQueues = "Job queues need a shard in mode raft, sync or chain.";
    private const int QueuesPerPage = 100;
    private const int PageBytes = 512 << 10;

    // A state with more jobs than fit on its first page is counted in the background.
    private const int FirstPageJobs = 100;
    private const int FirstPageBytes = 64 << 10;
    private static readonly TimeSpan LongestWaitForCounts = TimeSpan.FromSeconds(1);

    private readonly KeyCounts _counts = new(gateway);

    /// <summary>Whether all processes of the cluster understand the cursors that release 1.11.0 has added.</summary>
    public bool IsUpgraded => gateway.Status.Shards.Any(static shard => shard.Level >= FormatLevel.QueueCursors);

    /// <summary>The time of the queue's shard, and the cursor of a retry or a purge that begins now.</summary>
    public async Task<TimeDocument> TimeAsync(QueueKeys queue, CallOptions call)
    {
        var (timeMs, start) = await NowAsync(queue, call);
        return new TimeDocument(timeMs) { Cursor = IsUpgraded ? start.ToString() : null };
    }

    /// <inheritdoc cref="TimeAsync"/>
    public async Task<(long TimeMs, QueueCursor Start)> NowAsync(QueueKeys queue, CallOptions call)
    {
        // Every page of a scan has the shard's time. This scan uses a prefix that no record has, so it never waits for a transaction.
        var emptyScan = new ScanRequest(From: default, Encoding.UTF8.GetBytes(queue.Folder + "clock"), Limit: 1, MaxBytes: 1);
        var page = await ScanAsync(emptyScan with { TellsMoment = true }, call);
        var timeMs = TimeOf(page);

        // All keys of a queue share one slot, so one version divides its older records from its newer ones.
        var folder = Encoding.UTF8.GetBytes(queue.Folder);
        var moment = page.Moments.Select(static encoded => new ShardMoment(encoded)).FirstOrDefault(moment => moment.Has(folder))
            ?? throw new QueueException(ResultCode.NeedsUpgrade, NoQueues);
        return (timeMs, new QueueCursor(folder, moment.HighestVersionOf(folder)));
    }

    /// <summary>Describes one queue, or a page of all queues that have records.</summary>
    public async Task<QueuesDocument> QueuesAsync(QueueRequest request)
    {
        var (queues, cursor) = request.Queue is { } queue ? ([queue], null) : await FindQueuesAsync(request);
        var began = Machine.Current.GetTimestamp();
        var documents = new List<QueueDocument>();
        foreach (var listedQueue in queues)
        {
            var remainingWait = LongestWaitForCounts - Machine.Current.GetElapsedTime(began);
            documents.Add(await DescribeAsync(listedQueue, request.Call, remainingWait));
        }

        return new QueuesDocument(documents, cursor?.ToString());
    }

    /// <summary>Reads a page of the jobs in the request's state. With an ID, the page can be empty although more pages follow.</summary>
    public async Task<JobPage> JobsAsync(QueueRequest request, int limit)
    {
        var queue = request.Queue!;
        var folder = Encoding.UTF8.GetBytes(queue.FolderOf(request.State));

        // A search for an ID discards most jobs, so it scans a full page. One job more than the limit shows where the next page begins.
        var scanLimit = request.Id is null ? limit : Math.Max(limit, QueueRequest.MaxLimit);
        var page = await ScanAsync(new ScanRequest(request.Cursor?.Next ?? default, folder, scanLimit, PageBytes), request.Call);
        var jobs = JobsIn(queue, page).Where(job => request.Id is null || job.Id == request.Id).Take(limit + 1).ToList();
        var next = jobs.Count > limit ? jobs[limit].Record.Key : NextOf(page, folder);
        return new JobPage([.. jobs.Take(limit)], next, TimeOf(page));
    }

    /// <summary>Reads a page of records.</summary>
    public async Task<ScanAnswer> ScanAsync(ScanRequest request, CallOptions call)
    {
        using var permit = await limits.Memory.BeginPageAsync()
            ?? throw new QueueException(ResultCode.Overloaded, RecordAnswers.TooManyAnswers);
        var page = await gateway.ScanAsync(request, call);
        return page.Code == ResultCode.Ok
            ? page
            : throw new QueueException(new Answer(CommandResult.Of(page.Code), page.Shard, page.Leader, page.LeaderHttp, page.Detail));
    }

    /// <summary>The key at which a listing continues; null after its last page.</summary>
    public static ReadOnlyMemory<byte>? NextOf(ScanAnswer page, ReadOnlySpan<byte> prefix) =>
        page.Next is { IsEmpty: false } next && next.Span.StartsWith(prefix) ? next : default(ReadOnlyMemory<byte>?);

    private static long TimeOf(ScanAnswer page) =>
        page.TimeMs > 0 ? page.TimeMs : throw new QueueException(ResultCode.NeedsUpgrade, NoQueues);

    private static IEnumerable<ListedJob> JobsIn(QueueKeys queue, ScanAnswer page)
    {
        foreach (var record in page.Records)
        {
            if (queue.JobOf(Encoding.UTF8.GetString(record.Key.Span)) is { } key)
            {
                yield return new ListedJob(key, record, JobRecord.Decode(record.Value));
            }
        }
    }

    // Reads the first key of each queue, and then skips that queue's other keys.
    private async Task<(List<QueueKeys> Queues, QueueCursor? Cursor)> FindQueuesAsync(QueueRequest request)
    {
        var root = Encoding.UTF8.GetBytes(QueueKeys.RootOf(request.Prefix));
        var from = request.Cursor?.Next ?? root;
        var queues = new List<QueueKeys>();
        for (var reads = 0; reads < QueuesPerPage; reads++)
        {
            var page = await ScanAsync(new ScanRequest(from, root, Limit: 1, MaxBytes: 1), request.Call);
            if (page.Records is not [var first, ..])
            {
                return (queues, null);
            }

            if (QueueKeys.NameIn(Encoding.UTF8.GetString(first.Key.Span[root.Length..])) is { } name)
            {
                queues.Add(new QueueKeys(request.Prefix, name));
                from = Prefixes.Behind(Encoding.UTF8.GetBytes(queues[^1].Folder));
            }
            else
            {
                from = (byte[])[.. first.Key.Span, 0]; // The smallest key after this one, which belongs to no queue.
            }
        }

        return (queues, new QueueCursor(from));
    }

    private async Task<QueueDocument> DescribeAsync(QueueKeys queue, CallOptions call, TimeSpan wait)
    {
        var reads = Enum.GetValues<JobState>().ToDictionary(static state => state, state => DepthAsync(queue, state, call, wait));
        await Waits.All(reads.Values);
        var waiting = await reads[JobState.Waiting];
        var delayed = await reads[JobState.Delayed];
        var running = await reads[JobState.Running];
        var dead = await reads[JobState.Dead];
        return new QueueDocument(queue.Name, waiting.Jobs, delayed.Jobs, running.Jobs, dead.Jobs)
        {
            Prefix = queue.Prefix,

            // A running job is due again when its lease has expired.
            AgeMs = new[] { waiting, delayed, running }.Max(static depth => depth.AgeMs),
            Counted = new[] { waiting, delayed, running, dead }.All(static depth => depth.IsCounted),
            Evictable = queue.IsEvictable([.. gateway.Status.Quotas.All.Select(static quota => (quota.Prefix, quota.Evicts))]),
        };
    }

    private async Task<Depth> DepthAsync(QueueKeys queue, JobState state, CallOptions call, TimeSpan wait)
    {
        var folder = Encoding.UTF8.GetBytes(queue.FolderOf(state));
        var page = await ScanAsync(new ScanRequest(From: default, folder, FirstPageJobs, FirstPageBytes), call);
        var nowMs = TimeOf(page);

        // The keys are ordered by time, so the first job is the oldest.
        var ageMs = JobsIn(queue, page).Select(job => Math.Max(0, nowMs - job.Key.AtMs)).FirstOrDefault();
        if (NextOf(page, folder) is null)
        {
            return new Depth(page.Records.Count, ageMs, IsCounted: true);
        }

        // The first page has shown that the caller may read these keys, so the count of another caller can be shared.
        var count = _counts.Of(queue.FolderOf(state), page.Records[0].Key, call);
        await count.Finished.Within(wait > TimeSpan.Zero ? wait : TimeSpan.Zero).Quietly();
        var isCounted = count.IsComplete;
        return new Depth(Math.Max(count.Keys, page.Records.Count), ageMs, isCounted);
    }

    // The jobs in one state, and the age of the oldest. If the count has not finished (IsCounted is false), Jobs is a lower bound.
    private readonly record struct Depth(long Jobs, long AgeMs, bool IsCounted);
}

/// <summary>Some jobs in key order, the key at which the listing continues (null at its end), and the shard's time.</summary>
internal sealed record JobPage(List<ListedJob> Jobs, ReadOnlyMemory<byte>? Next, long TimeMs);

/// <summary>A job with its record. <paramref name="Value"/> is null if the record is not in a known format.</summary>
internal sealed record ListedJob(JobKey Key, Record Record, JobRecord? Value)
{
    /// <summary>The ID that the enqueuer chose, or else the job's serial.</summary>
    public string Id => Value?.Id ?? Key.Serial;

    /// <summary>The job as operators see it.</summary>
    public JobDocument ToDocument() => new(Id, Key.Attempts, Key.AtMs, Encoding.UTF8.GetString((Value?.Payload ?? Record.Value).Span))
    {
        EnqueuedAtMs = Value?.EnqueuedAtMs,
        Error = Value is null ? JobRecord.Unreadable : Value.Error,
    };
}
