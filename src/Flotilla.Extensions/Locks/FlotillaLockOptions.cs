namespace Flotilla.Extensions.Locks;

/// <summary>The key prefix and the lease duration of distributed locks.</summary>
public sealed record FlotillaLockOptions
{
    /// <summary>Gets the key prefix of the lock records. The default is <c>locks/</c>.</summary>
    public string Prefix { get; init; } = "locks/";

    /// <summary>
    /// Gets how long a lock stays held after its last renewal, for example when its holder has crashed. The range is 1 second to 1 day, and
    /// the default is 15 seconds. The holder renews the lease whenever a third of this time has passed.
    /// </summary>
    public TimeSpan Lease
    {
        get;
        init => field = value >= TimeSpan.FromSeconds(1) && value <= TimeSpan.FromDays(1)
            ? value
            : throw new ArgumentOutOfRangeException(nameof(value), value, "A lease lasts from 1 second to 1 day.");
    } = TimeSpan.FromSeconds(15);
}
