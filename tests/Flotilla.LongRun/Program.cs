using System.Globalization;
using Flotilla.Client;
using Flotilla.LongRun;
using Flotilla.LongRun.Cluster;
using Flotilla.LongRun.Loads;
using Flotilla.LongRun.Report;

// tests/soak/long-run.sh starts this in namespaces of its own, and says what it does.
if (args is not [var program, var work, var results, var seed, var minutes, var gigabytes])
{
    await Console.Error.WriteLineAsync("usage: tests/soak/long-run.sh");
    return 2;
}

var plan = new Plan(int.Parse(seed, CultureInfo.InvariantCulture), TimeSpan.FromMinutes(Number(minutes)), (long)(Number(gigabytes) * 1e9));
var journal = new Journal();
var fleet = new Fleet(program, work, results, journal);
await Task.WhenAny(journal.WatchAsync(RunAsync()), journal.Failed);
await File.WriteAllTextAsync(Path.Join(results, "long-run.svg"), Picture.Of(journal));
Console.WriteLine(Verdict.Summary(journal));
Console.WriteLine(journal.Failed.IsCompleted ? $"failed: {await journal.Failed}" : "passed");
return journal.Failed.IsCompleted ? 1 : 0;

static double Number(string text) => double.Parse(text, CultureInfo.InvariantCulture);

async Task RunAsync()
{
    await fleet.StartAsync();
    using var db = FlotillaDatabase.Connect(fleet.ConnectionStringOf("shop"));
    using var locks = new Locks(db);
    using var tracking = new Tracking(fleet, db);

    // Loads fail when their client is disposed. A failure is noted before that, since only the first one counts.
    await journal.WatchAsync(TryAsync(db, locks, tracking));
}

async Task TryAsync(FlotillaDatabase db, Locks locks, Tracking tracking)
{
    var records = new Records(db, plan);
    Load[] loads =
    [
        records, new Bank(db), await Jobs.ConnectAsync(fleet), new Orders(fleet, db), new Cache(db, plan), tracking, locks, new Watches(db),
    ];
    foreach (var load in loads)
    {
        await load.PrepareAsync();
        journal.Say($"{load.Name}: prepared");
    }

    await fleet.HealedAsync();
    journal.Begin();
    using var end = new CancellationTokenSource();
    var faults = new Faults(fleet, plan, journal, spared: (await fleet.ByLeadershipsAsync())[0]);
    var watched = new Gauges(fleet, journal, faults.Spared).RunAsync(end.Token);
    var running = Task.WhenAll(loads.Select(load => load.RunAsync(plan.Seed, journal, end.Token)));
    await Task.WhenAll(journal.WatchAsync(faults.RunAsync()), journal.WatchAsync(new Backups(fleet, records, plan, journal).RunAsync()));
    await end.CancelAsync();
    var duration = journal.Elapsed;
    await Task.WhenAll(running, watched);

    journal.Say("checking all writes");
    foreach (var load in loads)
    {
        journal.Say($"{load.Name}: {await load.CheckAsync()}; {load.CheckRate(duration)}");
    }

    await fleet.HealedAsync();
    journal.Say($"replicas: {await Replicas.CompareAsync(fleet)}");
    Verdict.CheckLatency(journal);
    Verdict.CheckElections(journal, fleet);
    Verdict.CheckMemory(journal, faults.Spared, plan);
}
