using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// What an application has set in <c>HybridCacheOptions</c>. That class comes with Microsoft's implementation, which applications need not
/// have. So its properties are read by reflection.
/// </summary>
internal sealed record HybridSettings(HybridCacheEntryOptions? Entry, int? MaxKeyLength, long? MaxPayloadBytes)
{
    public const string MicrosoftsAssembly = "Microsoft.Extensions.Caching.Hybrid";

    /// <exception cref="NotSupportedException">An option would have no effect.</exception>
    public static HybridSettings Of(IServiceProvider services)
    {
        var type = Type.GetType($"{MicrosoftsAssembly}.HybridCacheOptions, {MicrosoftsAssembly}");
        if (type is null)
        {
            return new HybridSettings(null, null, null);
        }

        var options = ((IOptions<object>)services.GetRequiredService(typeof(IOptions<>).MakeGenericType(type))).Value;
        var defaults = Activator.CreateInstance(type);
        if (Array.Find(["DistributedCacheServiceKey", "ReportTagMetrics"], name => ValueIfChanged(name) is not null) is { } unsupported)
        {
            throw new NotSupportedException($"WithHybridCache does not support HybridCacheOptions.{unsupported}. Remove that option.");
        }

        return new HybridSettings(
            (HybridCacheEntryOptions?)ValueIfChanged("DefaultEntryOptions"),
            (int?)ValueIfChanged("MaximumKeyLength"),
            (long?)ValueIfChanged("MaximumPayloadBytes"));

        // Returns null if the option does not exist, or has its default value.
        object? ValueIfChanged(string name)
        {
            var property = type.GetProperty(name);
            var value = property?.GetValue(options);
            return value is null || value.Equals(property!.GetValue(defaults)) ? null : value;
        }
    }
}
