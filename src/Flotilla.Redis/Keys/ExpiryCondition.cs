namespace Flotilla.Redis.Keys;

/// <summary>The options NX, XX, GT and LT of <c>EXPIRE</c> and <c>HEXPIRE</c>.</summary>
[Flags]
internal enum ExpiryCondition
{
    None = 0,
    HasNoExpiry = 1,
    HasExpiry = 2,
    IsLater = 4,
    IsEarlier = 8,
}

/// <summary>Parses and evaluates an <see cref="ExpiryCondition"/>.</summary>
internal static class ExpiryConditions
{
    /// <summary>The condition of an option in upper case; none for any other word.</summary>
    public static ExpiryCondition Of(string option) => option switch
    {
        "NX" => ExpiryCondition.HasNoExpiry,
        "XX" => ExpiryCondition.HasExpiry,
        "GT" => ExpiryCondition.IsLater,
        "LT" => ExpiryCondition.IsEarlier,
        _ => ExpiryCondition.None,
    };

    /// <summary>Whether all given conditions hold. An old time of 0 means no expiry, which counts as later than every time.</summary>
    public static bool Holds(this ExpiryCondition required, long oldMs, long newMs)
    {
        var hasExpiry = oldMs != 0;
        var fulfilled = hasExpiry ? ExpiryCondition.HasExpiry : ExpiryCondition.HasNoExpiry;
        if (hasExpiry && newMs > oldMs)
        {
            fulfilled |= ExpiryCondition.IsLater;
        }

        if (!hasExpiry || newMs < oldMs)
        {
            fulfilled |= ExpiryCondition.IsEarlier;
        }

        return fulfilled.HasFlag(required);
    }
}
