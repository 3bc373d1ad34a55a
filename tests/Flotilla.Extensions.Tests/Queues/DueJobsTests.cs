using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Extensions.Queues;

namespace Flotilla.Extensions.Tests.Queues;

/// <summary>A worker's choice of reads and claims, against a model of the queue's keys.</summary>
public sealed class DueJobsTests
{
    private const int PageSize = 4;

    private readonly SortedDictionary<string, JobKey> _stored = new(StringComparer.Ordinal);
    private readonly Queue<(JobKey Key, bool IsPut)> _events = [];
    private readonly DueJobs _due = new();
    private long _nowMs = 100;

    [Fact]
    public void Every_due_job_is_claimed_and_none_early_whatever_the_order_of_commits_events_and_lost_races()
    {
        for (var seed = 1; seed <= 300; seed++)
        {
            new DueJobsTests().Run(new Random(seed));
        }
    }

    [Fact]
    public void An_idle_worker_reads_nothing_until_its_next_job_is_due()
    {
        var delayed = new JobKey(JobState.Delayed, AtMs: 500, new string('a', JobKey.SerialLength), Attempts: 0);
        _stored.Add($"{delayed}", delayed);
        Read(meanwhile: static () => { });

        Assert.Equal(500, _due.NextDueMs);
        Assert.Empty(_due.BeginReads(499));
        Assert.Equal([delayed], _due.BeginReads(500));
    }

    private void Run(Random random)
    {
        for (var step = 0; step < 150; step++)
        {
            ChangeQueue(random);
            _nowMs += random.Next(2);
            Work(random, meanwhile: () => ChangeQueue(random));
        }

        // Only events and the timer wake a worker, so it must find all remaining jobs without reading everything again.
        _nowMs = 10_000;
        while (_events.Count > 0)
        {
            Deliver();
        }

        for (var rounds = 0; Work(random, meanwhile: static () => { }) || _due.NextDueMs <= _nowMs; rounds++)
        {
            Assert.InRange(rounds, 0, 1000);
        }

        Assert.Empty(_stored);
    }

    private void ChangeQueue(Random random)
    {
        switch (random.Next(6))
        {
            case < 2:
                var key = new JobKey((JobState)random.Next(3), _nowMs + random.Next(-5, 6), $"{random.NextInt64():x24}", random.Next(3));
                _stored.Add($"{key}", key);
                _events.Enqueue((key, IsPut: true));
                break;
            case 2 when _stored.Count > 0:
                var taken = _stored.Values.ElementAt(random.Next(_stored.Count));
                _stored.Remove($"{taken}");
                _events.Enqueue((taken, IsPut: false));
                break;
            case > 2 when _events.Count > 0:
                Deliver();
                break;
        }
    }

    private void Deliver()
    {
        var (key, isPut) = _events.Dequeue();
        if (isPut)
        {
            _due.NoteJob(key);
        }
        else
        {
            _due.NoteDeletion(key);
        }
    }

    private void Read(Action meanwhile)
    {
        var pages = _due.BeginReads(_nowMs).ConvertAll(PageFrom);
        meanwhile();
        _due.EndReads(pages, _nowMs);
    }

    private StoredJobs PageFrom(JobKey from)
    {
        var keys = _stored.Values.Where(key => key.State == from.State && string.CompareOrdinal($"{key}", $"{from}") >= 0).ToList();
        var jobs = keys.Take(PageSize).Select(static key => new StoredJob(key, "", RecordVersion.None));
        return new StoredJobs([.. jobs], HasMore: keys.Count > PageSize);
    }

    private bool Work(Random random, Action meanwhile)
    {
        Read(meanwhile);
        var jobs = _due.Take(random.Next(1, 4));
        meanwhile();
        Assert.All(jobs, job => Assert.True(job.Key.State == JobState.Waiting || job.Key.AtMs <= _nowMs));
        if (jobs.TrueForAll(job => _stored.ContainsKey($"{job.Key}")))
        {
            jobs.ForEach(job => _stored.Remove($"{job.Key}"));
        }
        else
        {
            _due.NoteLostRace(jobs, random.NextDouble());
        }

        return jobs.Count > 0;
    }
}
