using Flotilla.Client;

namespace Flotilla.LongRun.Loads;

/// <summary>The bulk of the data, far more than the nodes' memory. Clients read and replace all of it evenly.</summary>
internal sealed class Records(FlotillaDatabase db, Plan plan) : Load
{
    /// <summary>The prefix of the first <see cref="FirstPartRecords"/> records.</summary>
    public const string FirstPart = Prefix + "0000";

    private const string Prefix = "shop/records/";
    private const int FirstPartRecords = 10_000;
    private const int ValueBytes = 2000;
    private const int Writers = 20;
    private const int Fillers = 512;

    private readonly Generations _records = new(db, Prefix, (int)Math.Max(FirstPartRecords, plan.RecordBytes / ValueBytes), ValueBytes);

    protected override Step[] Steps =>
    [
        new(Writers, 50, (client, random) => _records.WriteAsync(_records.OwnRecord(client, Writers, random))) { IsMeasured = true },
        new(20, 100, (_, random) => ReadAsync(random.Next(_records.Count))),
    ];

    public int[] Begun() => _records.Begun();

    public int[] Acknowledged() => _records.Acknowledged();

    public override Task PrepareAsync() => Parallel.ForAsync(
        0, _records.Count, new ParallelOptions { MaxDegreeOfParallelism = Fillers }, (record, _) => new(_records.WriteAsync(record)));

    public override async Task<string> CheckAsync()
    {
        var found = await _records.ScanAsync(Prefix, Acknowledged(), Acknowledged());
        Claim.That(found == _records.Count, $"{_records.Count - found} records are lost");
        return $"{found:N0} records have the last of {_records.Writes:N0} writes";
    }

    /// <summary>Checks a copy from a backup: it has all that was acknowledged before the backup, and nothing from after it.</summary>
    public async Task<string> CheckFirstPartAsync(string copy, int[] before, int[] after)
    {
        var found = await _records.ScanAsync(copy, before, after);
        Claim.That(found == FirstPartRecords, $"{found} of {FirstPartRecords} records are restored");
        return $"{found:N0} records are as they were during the backup";
    }

    private async Task ReadAsync(int record) => Claim.That(await _records.ReadAsync(record), $"record {record} is lost");
}
