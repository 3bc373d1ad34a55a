using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// What an application has set in <c>HybridCacheOptions</c>. That class comes with Microsoft's implementation, which applications need not
/// have. So it is read by name.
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
        object? Changed(string name) =>
            type.GetProperty(name) is { } option && option.GetValue(options) is { } value && !value.Equals(option.GetValue(defaults))
                ? value
                : null;

        return Array.Find(["DistributedCacheServiceKey", "ReportTagMetrics"], name => Changed(name) is not null) is { } unsupported
            ? throw new NotSupportedException($"WithHybridCache does not support HybridCacheOptions.{unsupported}. Remove that option.")
            : new HybridSettings(
                (HybridCacheEntryOptions?)Changed("DefaultEntryOptions"),
                (int?)Changed("MaximumKeyLength"),
                (long?)Changed("MaximumPayloadBytes"));
    }
}
