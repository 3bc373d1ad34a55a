using Flotilla.Client;

namespace Flotilla.LongRun.Loads;

/// <summary>A cache with five times its quota in entries. An entry may be missing, but never old.</summary>
internal sealed class Cache(FlotillaDatabase db, Plan plan) : Load
{
    public const string Prefix = "shop/cache/";
    public const int QuotaBytes = 32 << 20;

    private const int ValueBytes = 8000;
    private const int Writers = 10;

    private readonly Generations _entries = new(db, Prefix, 5 * QuotaBytes / ValueBytes, ValueBytes);

    protected override Step[] Steps =>
    [
        new(Writers, 40, (client, random) => _entries.WriteAsync(_entries.OwnRecord(client, Writers, random))) { IsMeasured = true },
        new(10, 60, (_, random) => _entries.ReadAsync(random.Next(_entries.Count))),
    ];

    public override async Task<string> CheckAsync()
    {
        var acknowledged = _entries.Acknowledged();
        var written = acknowledged.Count(static generation => generation > 0);
        var found = await _entries.ScanAsync(Prefix, acknowledged, acknowledged);
        var percent = 100L * found * ValueBytes / QuotaBytes;
        Claim.That(percent <= 110 && (percent >= 70 || !plan.FillsCaches), $"the cache has {percent} % of its quota");
        return $"{found:N0} of {written:N0} entries are left after {_entries.Writes:N0} writes, which is {percent} % of the quota";
    }
}
