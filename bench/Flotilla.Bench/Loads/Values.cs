using System.Buffers.Binary;
using System.Text;

namespace Flotilla.Bench.Loads;

/// <summary>
/// Generates the values of benchmarks in which the disk matters, because a node compresses a repeated letter to almost nothing. A value
/// depends only on its number and its length, so a reader can check it.
/// </summary>
internal static class Values
{
    private static readonly string[] FirstNames = Split(
        "Ada Ahmed Aiko Amara Ana Anders Bianca Carlos Chen Chloe Daniel Diego Elena Emma Fatima Felix Grace Hannah Hiro Ingrid Ivan "
        + "Jamal Julia Kofi Lars Leila Liam Lucia Marek Maria Mateo Mei Nadia Noah Olga Omar Pedro Priya Rahul Rosa Sofia Tomas Yusuf Zoe");

    private static readonly string[] LastNames = Split(
        "Adeyemi Andersson Bauer Brown Costa Dubois Fernandez Fischer Garcia Gupta Hansen Hoang Ivanova Jansen Johnson Kaya Khan Kim "
        + "Kowalski Larsen Lopez Martin Mensah Miller Moreau Murphy Nguyen Novak Okafor Patel Rossi Santos Sato Silva Smith Tanaka Wang");

    private static readonly string[] Cities = Split(
        "Amsterdam Austin Barcelona Berlin Bologna Boston Bristol Chicago Denver Dublin Geneva Hamburg Helsinki Krakow Lagos Leeds Lisbon "
        + "Lyon Madrid Melbourne Montreal Mumbai Nairobi Osaka Oslo Porto Prague Seattle Seoul Toronto Vienna Zurich");

    private static readonly string[] Words = Split(
        "adapter after aluminium arrive back bag bamboo battery before bell black blanket blue bottle box brush building cable call candle "
        + "case ceramic chair charger classic coffee compact cotton cover cushion deliver desk door evening filter floor folding fragile "
        + "frame front garden gate gift glass green grey handle holder home invoice jacket kettle keyboard kitchen knife lamp large "
        + "leather leave light linen lock mat medium mirror morning mug neighbour notebook oak office organic outdoor pack pan parcel pen "
        + "pillow please portable premium reception red ring rug scarf set shelf shirt side small socks soft speaker stand steel table "
        + "tea the thanks towel travel tray umbrella until wallet waterproof weekend white wireless with wooden wool wrap yellow");

    private static readonly string[] States = Split("created paid packed shipped delivered returned");
    private static readonly string[] Domains = Split("example.com example.org mail.example.net shop.example");

    /// <summary>Fills a value with bytes that can't be compressed.</summary>
    public static void FillRandom(Span<byte> value, long number)
    {
        var random = new SplitMix(number);
        for (; value.Length >= sizeof(ulong); value = value[sizeof(ulong)..])
        {
            BinaryPrimitives.WriteUInt64LittleEndian(value, random.Next());
        }

        foreach (ref var rest in value)
        {
            rest = (byte)random.Next();
        }
    }

    /// <summary>
    /// Fills a value with a shop's order in JSON: random ids, times, an address, as many items as fit, and a note. A value of less than
    /// 600 bytes may get only the beginning of the document.
    /// </summary>
    public static void FillJson(Span<byte> value, long number)
    {
        const int itemAndEndBytes = 160;
        const string end = "\"}";
        var random = new SplitMix(number);
        var first = random.Of(FirstNames);
        var last = random.Of(LastNames);
        var createdAt = DateTime.UnixEpoch.AddYears(55).AddMilliseconds(random.Below(int.MaxValue) * 15L);
        var json = new StringBuilder(value.Length + itemAndEndBytes)
            .Append($"{{\"id\":\"{random.NextGuid()}\",\"number\":{number},\"status\":\"{random.Of(States)}\",")
            .Append($"\"createdAt\":\"{createdAt:s}Z\",\"updatedAt\":\"{createdAt.AddSeconds(random.Below(500_000)):s}Z\",")
            .Append($"\"customer\":{{\"id\":\"{random.NextGuid()}\",\"name\":\"{first} {last}\",")
            .Append($"\"email\":\"{first}.{last}{random.Below(100)}@{random.Of(Domains)}\",\"phone\":\"+{random.Below(int.MaxValue)}\"}},")
            .Append($"\"address\":{{\"street\":\"{random.Below(300)} {random.Of(LastNames)} Street\",\"city\":\"{random.Of(Cities)}\",")
            .Append($"\"postcode\":\"{random.Below(100_000):D5}\"}},\"currency\":\"EUR\",\"items\":[");
        for (var separator = ""; json.Length + itemAndEndBytes < value.Length; separator = ",")
        {
            json.Append($"{separator}{{\"sku\":\"SKU-{random.Below(1_000_000):D6}\",")
                .Append($"\"title\":\"{random.Of(Words)} {random.Of(Words)} {random.Of(Words)}\",\"quantity\":{1 + random.Below(4)},")
                .Append($"\"price\":{random.Below(200)}.{random.Below(100):D2},\"inStock\":{(random.Below(10) > 0 ? "true" : "false")}}}");
        }

        json.Append("],\"note\":\"");
        while (json.Length < value.Length)
        {
            json.Append(random.Of(Words)).Append(' ');
        }

        json.Length = value.Length - end.Length;
        Encoding.ASCII.GetBytes(json.Append(end).ToString(), value);
    }

    private static string[] Split(string words) => words.Split(' ');

    /// <summary>The generator SplitMix64. Unlike <see cref="Random"/>, it costs nothing to seed.</summary>
    private struct SplitMix(long seed)
    {
        private ulong _state = (ulong)seed;

        public ulong Next()
        {
            _state += 0x9E3779B97F4A7C15;
            var mixed = (_state ^ (_state >> 30)) * 0xBF58476D1CE4E5B9;
            mixed = (mixed ^ (mixed >> 27)) * 0x94D049BB133111EB;
            return mixed ^ (mixed >> 31);
        }

        public int Below(int limit) => (int)(Next() % (ulong)limit);

        public string Of(string[] choices) => choices[Below(choices.Length)];

        public Guid NextGuid()
        {
            Span<byte> bytes = stackalloc byte[16];
            FillRandom(bytes, (long)Next());
            return new Guid(bytes);
        }
    }
}
