namespace Flotilla.Extensions.Locks;

/// <summary>Where locks are kept, and how long they outlive their holder.</summary>
public sealed record FlotillaLockOptions
{
    /// <summary>The prefix of the records. Default <c>locks/</c>.</summary>
    public string Prefix { get; init; } = "locks/";

    /// <summary>
    /// How long a lock stays taken after its holder's last renewal: 1 s to 1 day, default 15 s. The holder renews it after each third.
    /// </summary>
    public TimeSpan Lease
    {
        get;
        init => field = value >= TimeSpan.FromSeconds(1) && value <= TimeSpan.FromDays(1)
            ? value
            : throw new ArgumentOutOfRangeException(nameof(value), value, "A lease lasts from 1 second to 1 day.");
    } = TimeSpan.FromSeconds(15);
}
